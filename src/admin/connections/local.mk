# The blocking connections to assentd, to the agents and to the arbiters.
noinst_LIBRARIES += src/admin/connections/libassent_connections.a
admin_connection_sources = \
	src/admin/connections/backup_transfer.cc src/admin/connections/backup_transfer.h \
	src/admin/connections/connection.cc src/admin/connections/connection.h \
	src/admin/connections/session.cc src/admin/connections/session.h
nodist_src_admin_connections_libassent_connections_a_SOURCES = \
	src/admin/connections/libassent_connections_a.parts.cc
EXTRA_src_admin_connections_libassent_connections_a_SOURCES = $(admin_connection_sources)
