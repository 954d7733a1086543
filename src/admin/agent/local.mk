sbin_PROGRAMS += src/admin/agent/assent-agent
agent_sources = \
	src/admin/agent/applier.cc src/admin/agent/applier.h \
	src/admin/agent/main.cc \
	src/admin/agent/monitor.cc src/admin/agent/monitor.h \
	src/admin/agent/removal_watch.cc src/admin/agent/removal_watch.h
nodist_src_admin_agent_assent_agent_SOURCES = src/admin/agent/assent_agent.parts.cc
EXTRA_src_admin_agent_assent_agent_SOURCES = $(agent_sources)
src_admin_agent_assent_agent_LDADD = $(host_check_libs) src/consensus/ledger/libassent_ledger.a \
	$(host_admin_libs)
