# The compilation database and clang-tidy.
EXTRA_DIST += tools/coverage tools/list-sources tools/older-files tools/write-compile-commands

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

# The rules for "./check tidy". Like the compiler, clang-tidy is much faster on the unity files.
TIDY = src
tidy_checks = $(addprefix tidy/,$(sort $(filter $(TIDY)%, \
	$(foreach target,$(filter src_%,$(all_targets)),$(call translation_units_of,$(target))))))
tidy: $(tidy_checks)
	@test -n '$^' || { echo 'No library or program is in TIDY="$(TIDY)".' >&2; exit 1; }
run_clang_tidy = $(AM_V_GEN)$(top_srcdir)/tools/run-linter clang-tidy-22 \
	clang-tidy-22 --quiet --config-file=$(top_srcdir)/.clang-tidy -p .
$(tidy_checks): tidy/%: % compile_commands.json
	$(run_clang_tidy) $<

# The rules for "./check tidy-new". Each new file is checked alone, without the warnings about the
# headers that it includes. A file that the database lacks, such as a header, gets the options of
# the most similar file.
new_sources = $(if $(filter tidy-new,$(MAKECMDGOALS)), \
	$(shell $(top_srcdir)/tools/list-sources --new c))
tidy-new: $(addprefix tidy-new/,$(new_sources))
tidy-new/%: compile_commands.json always
	$(run_clang_tidy) --header-filter='^$$' $(abs_top_srcdir)/$*
.PHONY: tidy tidy-new $(tidy_checks)
