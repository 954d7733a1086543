# The compilation database, clang-tidy and the coverage report.
EXTRA_DIST += tools/coverage tools/write-compile-commands

# Describes each source file separately, which editors need and a recorded unity build would lack.
# This target compiles nothing, but generates the headers that the sources include.
list_compile_commands = \
	$(foreach source,$(translation_units_of) $(parts_of), \
	    $(file >>$@.list,$(source) $(filter-out ccache,$(CXX)) $(cxxflags_of))) \
	$(foreach source,$(filter %.c,$($1_SOURCES)), \
	    $(file >>$@.list,$(source) $(CC) $(cppflags_of) $($1_CFLAGS) $(CFLAGS)))
compile_commands.json: Makefile $(generated) src/common/base/version_string.h
	$(file >$@.list)$(foreach target,$(all_targets),$(call list_compile_commands,$(target)))
	$(AM_V_GEN)$(top_srcdir)/tools/write-compile-commands $(top_srcdir) $@ <$@.list && rm $@.list
CLEANFILES += compile_commands.json

# Checks all of src/. Like the compiler, clang-tidy is much faster on the unity files.
#   make check-tidy [TIDY=src/consensus/core]
TIDY = src
tidy_checks = $(addprefix tidy/,$(sort $(filter $(TIDY)%, \
	$(foreach target,$(filter src_%,$(all_targets)),$(call translation_units_of,$(target))))))
check-tidy: $(tidy_checks)
	@test -n '$^' || { echo 'No library or program is in TIDY="$(TIDY)".' >&2; exit 1; }
$(tidy_checks): tidy/%: % compile_commands.json
	$(AM_V_GEN)$(run_linter) clang-tidy \
	    clang-tidy --quiet --config-file=$(top_srcdir)/.clang-tidy -p . $<
.PHONY: check-tidy $(tidy_checks)

# Runs tests on an instrumented build in _build/coverage, and reports the lines that they executed.
#   make coverage [COVERAGE_TESTS=check-cluster CLUSTER_TEST=core/test_kill.py]
COVERAGE_TESTS = check-unit check-cluster-quick check-cluster-ci
coverage:
	+$(top_srcdir)/tools/coverage $(COVERAGE_TESTS)
.PHONY: coverage
