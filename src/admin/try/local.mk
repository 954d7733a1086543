# Builds assent-try, which runs a temporary cluster on one machine.
pkglib_LTLIBRARIES = src/admin/try/try-loopback.la
src_admin_try_try_loopback_la_SOURCES = src/admin/try/loopback.c
src_admin_try_try_loopback_la_CFLAGS = -std=gnu23 -Wall -Wextra $(ASSENT_CFLAGS)
src_admin_try_try_loopback_la_LDFLAGS = -module -avoid-version
src_admin_try_try_loopback_la_LIBADD = -ldl

# $(call generate_try,PROGRAM-PATH,LIBRARY-DIRECTORY,OUTPUT,PYTHON-PATH,LIBASSENT) writes a copy of
# the script that uses the given programs. The copy in the build directory runs those of that build.
generate_try = $(SED) -e 's|[@]program_path[@]|$1|' -e \
	's|[@]loopback_library[@]|$2/try-loopback.so|' \
	-e 's|[@]python_path[@]|$(strip $4)|' -e 's|[@]built_library[@]|$(strip $5)|' \
	$(top_srcdir)/src/admin/try/assent-try.in >'$3.new' && chmod 755 '$3.new' && mv \
	'$3.new' '$3'
built_src = $(abs_top_builddir)/src
built_programs = \
	$(built_src)/daemon/assentd:$(built_src)/admin/assentctl:$(built_src)/machine/gateway

noinst_SCRIPTS = src/admin/try/assent-try
EXTRA_DIST += src/admin/try/assent-try.in
CLEANFILES += src/admin/try/assent-try
src/admin/try/assent-try: $(top_srcdir)/src/admin/try/assent-try.in Makefile
	$(AM_V_GEN)$(MKDIR_P) src/admin/try && \
	    $(call generate_try,$(built_programs),$(abs_top_builddir)/src/admin/try/.libs,$@, \
	    $(abs_top_srcdir)/bindings/python,$(built_src)/client/libassent/.libs/libassent.so.1)

install-try:
	$(MKDIR_P) '$(DESTDIR)$(bindir)'
	$(call generate_try,$(sbindir):$(bindir),$(pkglibdir),$(DESTDIR)$(bindir)/assent-try, \
	    $(assentpythondir))
uninstall-try:
	rm -f '$(DESTDIR)$(bindir)/assent-try'
.PHONY: install-try uninstall-try
