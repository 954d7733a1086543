include src/daemon/network/local.mk
include src/daemon/app/local.mk
include src/daemon/kv/local.mk
include src/daemon/group/local.mk
include src/daemon/assentd/local.mk
include src/daemon/export/local.mk
