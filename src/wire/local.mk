noinst_LIBRARIES += src/wire/libassent_wire.a
wire_sources = \
	src/wire/arbiter_codec.cc \
	src/wire/arbiter_codec.h \
	src/wire/compaction_point_codec.cc \
	src/wire/compaction_point_codec.h \
	src/wire/entry_codec.cc \
	src/wire/entry_codec.h \
	src/common/codec/field_writer.h \
	src/common/codec/member_table.h \
	src/wire/message_codec.cc \
	src/wire/message_codec.h \
	src/wire/message_fields.cc \
	src/wire/message_fields.h \
	src/common/codec/request_kinds.h \
	src/common/codec/scan.h
nodist_src_wire_libassent_wire_a_SOURCES = src/wire/libassent_wire_a.parts.cc
EXTRA_src_wire_libassent_wire_a_SOURCES = $(wire_sources)
