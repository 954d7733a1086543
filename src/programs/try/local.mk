# Builds assent-try, which runs a temporary cluster on one machine.
pkglib_LTLIBRARIES = src/programs/try/try-loopback.la
src_programs_try_try_loopback_la_SOURCES = src/programs/try/loopback.c
src_programs_try_try_loopback_la_CFLAGS = -std=gnu11 -Wall -Wextra $(ASSENT_CFLAGS)
src_programs_try_try_loopback_la_LDFLAGS = -module -avoid-version
src_programs_try_try_loopback_la_LIBADD = -ldl

# $(call generate_try,PROGRAM-PATH,LIBRARY-DIRECTORY,OUTPUT) writes a copy of the script that uses
# the given programs. The copy in the build directory runs the programs of that build.
generate_try = $(SED) -e 's|[@]program_path[@]|$1|' -e \
	's|[@]loopback_library[@]|$2/try-loopback.so|' \
	$(top_srcdir)/src/programs/try/assent-try.in >'$3.new' && chmod 755 '$3.new' && mv \
	'$3.new' '$3'
programs_dir = $(abs_top_builddir)/src/programs
built_programs = $(programs_dir)/assentd:$(programs_dir)/assentctl:$(programs_dir)/gateway

noinst_SCRIPTS = src/programs/try/assent-try
EXTRA_DIST += src/programs/try/assent-try.in
CLEANFILES += src/programs/try/assent-try
src/programs/try/assent-try: $(top_srcdir)/src/programs/try/assent-try.in Makefile
	$(AM_V_GEN)$(MKDIR_P) src/programs/try && \
	    $(call generate_try,$(built_programs),$(abs_top_builddir)/src/programs/try/.libs,$@)

install-try:
	$(MKDIR_P) '$(DESTDIR)$(bindir)'
	$(call generate_try,$(sbindir):$(bindir),$(pkglibdir),$(DESTDIR)$(bindir)/assent-try)
uninstall-try:
	rm -f '$(DESTDIR)$(bindir)/assent-try'
.PHONY: install-try uninstall-try
