noinst_LIBRARIES += src/consensus/repair/libassent_repair.a
repair_sources = \
	src/consensus/repair/damaged_ledger.cc src/consensus/repair/damaged_ledger.h \
	src/consensus/repair/exchange.cc src/consensus/repair/exchange.h \
	src/consensus/repair/gap.cc src/consensus/repair/gap.h \
	src/consensus/repair/scrubber.cc src/consensus/repair/scrubber.h
nodist_src_consensus_repair_libassent_repair_a_SOURCES = \
	src/consensus/repair/libassent_repair_a.parts.cc
EXTRA_src_consensus_repair_libassent_repair_a_SOURCES = $(repair_sources)
