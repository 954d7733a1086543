# assent-try: a cluster on one machine.
pkglib_LTLIBRARIES = src/try/try-loopback.la
src_try_try_loopback_la_SOURCES = src/try/loopback.c
src_try_try_loopback_la_CFLAGS = -std=gnu11 -Wall -Wextra $(ASSENT_CFLAGS)
src_try_try_loopback_la_LDFLAGS = -module -avoid-version
src_try_try_loopback_la_LIBADD = -ldl

# $(call generate_try,PROGRAM-PATH,LIBRARY-DIRECTORY,OUTPUT) writes a copy of the script that uses
# the given programs. The copy in the build directory runs the programs of that build.
generate_try = $(SED) -e 's|[@]program_path[@]|$1|' \
	-e 's|[@]loopback_library[@]|$2/try-loopback.so|' \
	$(top_srcdir)/src/try/assent-try.in >'$3.new' && chmod 755 '$3.new' && mv '$3.new' '$3'
built_programs = $(abs_top_builddir)/src/daemon:$(abs_top_builddir)/src/ctl

noinst_SCRIPTS = src/try/assent-try
EXTRA_DIST += src/try/assent-try.in
CLEANFILES += src/try/assent-try
src/try/assent-try: $(top_srcdir)/src/try/assent-try.in Makefile
	$(AM_V_GEN)$(MKDIR_P) src/try && \
	    $(call generate_try,$(built_programs),$(abs_top_builddir)/src/try/.libs,$@)

install-try:
	$(MKDIR_P) '$(DESTDIR)$(bindir)'
	$(call generate_try,$(sbindir):$(bindir),$(pkglibdir),$(DESTDIR)$(bindir)/assent-try)
uninstall-try:
	rm -f '$(DESTDIR)$(bindir)/assent-try'
.PHONY: install-try uninstall-try
