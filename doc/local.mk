# The documentation site. "make html" writes it to html/ in the build directory.

EXTRA_DIST += SECURITY.md mkdocs.yml doc/Doxyfile doc/explanation doc/figures doc/how-to \
	doc/index.md doc/internals doc/reference doc/tutorials tools/check-links \
	doc/site.css tools/check-paths tools/collect-site-sources tools/mark-doc-comments

html-local: man3
	rm -rf site-sources
	$(top_srcdir)/tools/collect-site-sources site-sources man
	cd $(top_srcdir) && ASSENT_SITE_SOURCES='$(abs_top_builddir)/site-sources' \
	    $(DOXYGEN) doc/Doxyfile
	ASSENT_SITE_SOURCES='$(abs_top_builddir)/site-sources' mkdocs build --strict --quiet \
	    --config-file $(top_srcdir)/mkdocs.yml --site-dir '$(abs_top_builddir)/html'
