EXTRA_DIST += src/common/types/ids.h
include src/common/base/local.mk
include src/common/status/local.mk
include src/common/codec/local.mk
include src/common/settings/local.mk
include src/common/net/local.mk
include src/common/rocks/local.mk
include src/common/http/local.mk
include src/common/tar/local.mk
include src/common/text/local.mk
