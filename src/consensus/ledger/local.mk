noinst_LIBRARIES += src/consensus/ledger/libassent_ledger.a
ledger_sources = \
	src/consensus/ledger/advice.h \
	src/consensus/ledger/chain.cc src/consensus/ledger/chain.h \
	src/consensus/ledger/direct_writer.cc src/consensus/ledger/direct_writer.h \
	src/consensus/ledger/env.cc src/consensus/ledger/env.h \
	src/consensus/ledger/directory.cc src/consensus/ledger/directory.h \
	src/consensus/ledger/format.cc src/consensus/ledger/format.h \
	src/consensus/ledger/image.h \
	src/consensus/ledger/ledger.cc src/consensus/ledger/ledger.h \
	src/consensus/ledger/offline_ledger.cc src/consensus/ledger/offline_ledger.h \
	src/consensus/ledger/outline.h \
	src/consensus/ledger/replay.cc src/consensus/ledger/replay.h \
	src/consensus/ledger/segment.cc src/consensus/ledger/segment.h \
	src/consensus/ledger/state_file.cc src/consensus/ledger/state_file.h \
	src/consensus/ledger/store.cc src/consensus/ledger/store.h \
	src/consensus/ledger/store_repair.cc src/consensus/ledger/store_segments.cc \
	src/consensus/ledger/store_write.cc \
	src/consensus/ledger/watermark.cc src/consensus/ledger/watermark.h
nodist_src_consensus_ledger_libassent_ledger_a_SOURCES = \
	src/consensus/ledger/libassent_ledger_a.parts.cc
EXTRA_src_consensus_ledger_libassent_ledger_a_SOURCES = $(ledger_sources)
