sbin_PROGRAMS += src/programs/agent/assent-agent
agent_sources = \
	src/programs/agent/applier.cc src/programs/agent/applier.h \
	src/programs/agent/main.cc
nodist_src_programs_agent_assent_agent_SOURCES = src/programs/agent/assent_agent.parts.cc
EXTRA_src_programs_agent_assent_agent_SOURCES = $(agent_sources)
src_programs_agent_assent_agent_LDADD = $(host_admin_libs)
