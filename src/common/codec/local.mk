# The encodings that assentd shares with its clients.
noinst_LIBRARIES += src/common/codec/libassent_codec.a
nodist_src_common_codec_libassent_codec_a_SOURCES = src/common/codec/libassent_codec_a.parts.cc
EXTRA_src_common_codec_libassent_codec_a_SOURCES = \
	src/common/codec/backlog_records.h \
	src/common/codec/cpg_name.h \
	src/common/codec/field_writer.h \
	src/common/codec/kv_requests.cc src/common/codec/kv_requests.h \
	src/common/codec/kv_write.cc src/common/codec/kv_write.h \
	src/common/codec/member_table.h \
	src/common/codec/request_kinds.h \
	src/common/codec/scan.h
