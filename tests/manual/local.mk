# Tests that check the manual pages and the shell completions against the programs.
script_tests += tests/manual/test_manual.py tests/manual/test_completion.py
manual_log = tests/manual/test_manual.py.log tests/manual/test_manual.log \
	tests/manual/test_completion.py.log tests/manual/test_completion.log
$(manual_log): src/client/libassent/libassent.la src/daemon/assentd/assentd \
	src/admin/assentctl/assentctl src/arbiter/arbiterctl/assent-arbiterctl \
	bench/generator/assent-bench
$(manual_log): | man3
EXTRA_DIST += tests/manual/test_manual.py tests/manual/test_completion.py tests/manual/fragments.py
