# The ABI test. It fails on any change until you run tests/abi/check_abi --write.
EXTRA_PROGRAMS += tests/abi/layout
tests_abi_layout_SOURCES = tests/abi/layout.c
tests_abi_layout_CFLAGS = -std=c99 -pedantic -Wall -Wextra -Werror
tests_abi_layout_LDADD =
script_tests += tests/abi/check_abi
abi_log = tests/abi/check_abi.log
$(abi_log): tests/abi/layout src/client/libassent/libassent.la src/client/cpg/libassent-cpg.la
EXTRA_DIST += tests/abi/check_abi tests/abi/symbols tests/abi/cpg-symbols tests/abi/layout.txt \
	tests/abi/unstable-layout.txt
