# The helper with which assentctl saves a quarantined store. It is built next to assentctl, which
# searches its own directory first.
if WITH_ROCKSDB
pkglibexec_PROGRAMS += src/admin/assentctl/export-store
src_admin_assentctl_export_store_SOURCES = src/daemon/export/main.cc
src_admin_assentctl_export_store_LDADD = $(kv_library) src/consensus/ledger/libassent_ledger.a \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) \
	$(kv_external_libs)
export_store = src/admin/assentctl/export-store$(EXEEXT)
endif
