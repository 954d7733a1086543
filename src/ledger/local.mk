noinst_LIBRARIES += src/ledger/libassent_ledger.a
ledger_sources = \
	src/ledger/advice.h \
	src/ledger/chain.cc src/ledger/chain.h \
	src/ledger/direct_writer.cc src/ledger/direct_writer.h \
	src/ledger/env.cc src/ledger/env.h \
	src/ledger/directory.cc src/ledger/directory.h \
	src/ledger/format.cc src/ledger/format.h \
	src/ledger/image.h \
	src/ledger/ledger.cc src/ledger/ledger.h \
	src/ledger/offline_ledger.cc src/ledger/offline_ledger.h \
	src/ledger/outline.h \
	src/ledger/replay.cc src/ledger/replay.h \
	src/ledger/segment.cc src/ledger/segment.h \
	src/ledger/state_file.cc src/ledger/state_file.h \
	src/ledger/store.cc src/ledger/store.h \
	src/ledger/store_repair.cc src/ledger/store_segments.cc src/ledger/store_write.cc \
	src/ledger/watermark.cc src/ledger/watermark.h
nodist_src_ledger_libassent_ledger_a_SOURCES = src/ledger/libassent_ledger_a.parts.cc
EXTRA_src_ledger_libassent_ledger_a_SOURCES = $(ledger_sources)
