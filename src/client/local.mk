include src/client/libassent/local.mk
include src/client/storage/local.mk
include src/client/sqlite/local.mk
include src/client/cpg/local.mk
include src/client/services/local.mk
