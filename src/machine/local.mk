include src/machine/schema/local.mk
include src/machine/runtime/local.mk
include src/machine/calls/local.mk
include src/machine/gateway/local.mk

# Only the targets that need this macro get it, so that both configurations share other objects.
machine_define = -DASSENT_WITH_MACHINE
