noinst_LIBRARIES += src/wire/libassent_wire.a
wire_sources = \
	src/wire/arbiter_codec.cc \
	src/wire/arbiter_codec.h \
	src/wire/compaction_point_codec.cc \
	src/wire/compaction_point_codec.h \
	src/wire/entry_codec.cc \
	src/wire/entry_codec.h \
	src/wire/field_writer.h \
	src/wire/member_table.h \
	src/wire/message_codec.cc \
	src/wire/message_codec.h \
	src/wire/message_fields.cc \
	src/wire/message_fields.h \
	src/wire/request_kinds.h \
	src/wire/scan.h
nodist_src_wire_libassent_wire_a_SOURCES = src/wire/libassent_wire_a.parts.cc
EXTRA_src_wire_libassent_wire_a_SOURCES = $(wire_sources)
