include src/client/libassent/local.mk
include src/client/cpg/local.mk
include src/client/services/local.mk
