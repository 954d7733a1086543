net_test_libs = src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/consensus/wire/libassent_wire.a src/consensus/core/libassent_core.a \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/common/net/test_net
nodist_tests_unit_common_net_test_net_SOURCES = tests/unit/common/net/test_net.parts.cc
EXTRA_tests_unit_common_net_test_net_SOURCES = \
	tests/unit/common/net/net_support.h \
	tests/unit/common/net/test_frames.cc \
	tests/unit/common/net/test_key_file.cc \
	tests/unit/common/net/test_stream.cc \
	tests/unit/common/net/test_tls.cc
tests_unit_common_net_test_net_LDADD = $(net_test_libs)
