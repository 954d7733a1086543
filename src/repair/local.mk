noinst_LIBRARIES += src/repair/libassent_repair.a
repair_sources = \
	src/repair/damaged_ledger.cc src/repair/damaged_ledger.h \
	src/repair/exchange.cc src/repair/exchange.h \
	src/repair/gap.cc src/repair/gap.h \
	src/repair/scrubber.cc src/repair/scrubber.h
nodist_src_repair_libassent_repair_a_SOURCES = src/repair/libassent_repair_a.parts.cc
EXTRA_src_repair_libassent_repair_a_SOURCES = $(repair_sources)
