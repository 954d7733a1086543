check_PROGRAMS += tests/unit/consensus/wire/test_wire
tests_unit_consensus_wire_test_wire_SOURCES = tests/unit/consensus/wire/test_wire.cc
tests_unit_consensus_wire_test_wire_LDADD = src/consensus/wire/libassent_wire.a \
	src/consensus/core/libassent_core.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) \
	$(GTEST_LIBS)
