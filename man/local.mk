# The manual pages. These are written by hand, in mdoc.
dist_man_MANS += \
	man/assent-agent.8 \
	man/assent-arbiterctl.8 \
	man/assent-arbiterd.8 \
	man/assent-bench.1 \
	man/assent-exporter.8 \
	man/assent-try.1 \
	man/assent.conf.5 \
	man/assent_locks.7 \
	man/assent_findings.7 \
	man/assent_keys.7 \
	man/assent_porting.7 \
	man/assentctl-admin.8 \
	man/assentctl-backup.8 \
	man/assentctl-health.8 \
	man/assentctl-machine.8 \
	man/assentctl-messages.8 \
	man/assentctl-repair.8 \
	man/assentctl-store.8 \
	man/assentctl.8 \
	man/assentd.8 \
	man/libassent_overview.3

# The page of each library function is generated from its comment in one of these headers.
EXTRA_DIST += man/generate-api-pages
CLEANFILES += man/api-pages.stamp man/assent_*.3
api_headers = $(top_srcdir)/include/assent/assent.h $(top_srcdir)/include/assent/machine.h \
	$(top_srcdir)/include/assent/runtime.h $(top_srcdir)/include/assent/storage.h
api_functions = $(shell $(SED) -n 's/^\(assent_[a-z_]*\)@.*/\1/p' $(top_srcdir)/tests/abi/symbols)
api_pages = $(api_functions:%=man/%.3)
EXTRA_DIST += tests/abi/symbols

if WITH_API_PAGES
man3_MANS = $(api_pages)
man3: $(api_pages)
$(api_pages): man/api-pages.stamp ; @test -f $@
man/api-pages.stamp: $(api_headers) $(top_srcdir)/man/generate-api-pages
	$(AM_V_GEN)for header in $(api_headers); do \
	    DOXYGEN='$(DOXYGEN)' DOXYGEN2MAN='$(DOXYGEN2MAN)' \
	        $(top_srcdir)/man/generate-api-pages "$$header" man || exit 1; \
	done && touch $@
else
man3:
	@echo \
	    'The library manual pages need doxygen and doxygen2man. Install them and run configure.'
endif
.PHONY: man3
