noinst_LIBRARIES += src/consensus/wire/libassent_wire.a
wire_sources = \
	src/consensus/wire/arbiter_codec.cc src/consensus/wire/arbiter_codec.h \
	src/consensus/wire/compaction_point_codec.cc src/consensus/wire/compaction_point_codec.h \
	src/consensus/wire/entry_codec.cc src/consensus/wire/entry_codec.h \
	src/consensus/wire/message_codec.cc src/consensus/wire/message_codec.h \
	src/consensus/wire/message_fields.cc src/consensus/wire/message_fields.h
nodist_src_consensus_wire_libassent_wire_a_SOURCES = src/consensus/wire/libassent_wire_a.parts.cc
EXTRA_src_consensus_wire_libassent_wire_a_SOURCES = $(wire_sources)
