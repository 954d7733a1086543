include src/machine/schema/local.mk
include src/machine/runtime/local.mk
include src/machine/calls/local.mk
include src/machine/gateway/local.mk
