include src/admin/diagnosis/local.mk
include src/admin/plans/local.mk
include src/admin/check/local.mk
include src/admin/assentctl/local.mk
include src/admin/agent/local.mk
include src/admin/exporter/local.mk
include src/admin/try/local.mk
