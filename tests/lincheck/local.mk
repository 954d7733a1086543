# The linearizability checker. The simulator links the library, and the program checks histories
# recorded on real clusters.
noinst_LIBRARIES += tests/lincheck/liblincheck.a
nodist_tests_lincheck_liblincheck_a_SOURCES = tests/lincheck/liblincheck_a.parts.cc
EXTRA_tests_lincheck_liblincheck_a_SOURCES = \
	tests/lincheck/history.h \
	tests/lincheck/history_file.cc tests/lincheck/history_file.h \
	tests/lincheck/lincheck.cc tests/lincheck/lincheck.h \
	tests/lincheck/search.cc tests/lincheck/search.h \
	tests/lincheck/steps.cc tests/lincheck/steps.h

noinst_PROGRAMS += tests/lincheck/lincheck
tests_lincheck_lincheck_SOURCES = tests/lincheck/main.cc
tests_lincheck_lincheck_LDADD = tests/lincheck/liblincheck.a

check_PROGRAMS += tests/lincheck/test_lincheck
tests_lincheck_test_lincheck_SOURCES = tests/lincheck/test_lincheck.cc
tests_lincheck_test_lincheck_LDADD = tests/lincheck/liblincheck.a $(GTEST_LIBS)
