# Adjusts the compiler's options for single objects, to shorten the time to build and test.

# $(call with_optimization,OPTION) is CXXFLAGS with another level of optimization. _FORTIFY_SOURCE,
# which distributions define, is removed because it causes a warning without optimization.
configured_cxxflags := $(CXXFLAGS)
with_optimization = $(filter-out -O%,$(configured_cxxflags)) $1 -U_FORTIFY_SOURCE
is_unoptimized = $(filter -O0,$(lastword $(filter -O%,$(configured_cxxflags))))

# The compiler runs faster if glibc grows its heap in large steps and uses transparent huge pages.
$(all_objects): export GLIBC_TUNABLES ?= glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864

if WITH_TESTS
# These tests run for longer than they compile, so they use -O1.
busy_tests = planted/% %.planted.$(OBJEXT) tests/sim/lib% tests/sim/main.% tests/lincheck/lib% \
	tests/sim/model/% tests/support/%
# The simulator also spends much of its time in these libraries.
busy_libraries = src/common/base/libassent_base% src/consensus/wire/% proto/libothers% \
	proto/libclient%
endif
# With a sanitizer, optimizing takes much longer, and these tests run fewer rounds.
optimized_objects = $(if $(findstring -fsanitize,$(ASSENT_CXXFLAGS)),, \
	$(filter $(busy_tests) $(if $(is_unoptimized),$(busy_libraries)),$(all_objects)))

# All other tests are not optimized, which halves their compile time. The load generators and the
# fuzz targets keep the configured level.
brief_tests = tests/unit/% tests/sim/unit/% tests/lincheck/test_% bench/generator/test_% \
	tests/sim/scenario/% tests/sim/test_% examples/% \
	tests/cluster/%_probe.$(OBJEXT) tests/cluster/history.% tests/cluster/claims.% \
	tests/cluster/allocator.% tests/cluster/machine.% tests/cluster/ledger_dump.% \
	tests/cluster/switch/test_fabric.%
unoptimized_objects = $(filter-out $(optimized_objects) tests/unit/daemon/kv/bench_kv%, \
	$(filter $(if $(is_unoptimized),%,$(brief_tests)),$(all_objects)))

$(optimized_objects): CXXFLAGS := $(call with_optimization,-O1)
$(unoptimized_objects): CXXFLAGS := $(call with_optimization,-O0)

# A precompiled header saves more than a second per file. It does not fit position-independent code.
# The examples do not use it, because it would hide missing includes in the public headers.
EXTRA_DIST += tests/support/precompiled.h
CLEANFILES += tests/support/precompiled.pch tests/support/precompiled.pch.sum
if WITH_PRECOMPILED_HEADER
precompiled_objects = $(filter-out %.lo examples/% tests/cluster/shim/%,$(unoptimized_objects))
$(precompiled_objects): CXXFLAGS += -include-pch tests/support/precompiled.pch
$(precompiled_objects): tests/support/precompiled.pch
endif

# clang 22 writes a memory address into this file, so ccache instead identifies it by the checksum
# of the preprocessed header. The compiler runs in / and reads the header from standard input, so
# that the checksum is equal in every source tree. An upgrade of the compiler or of a library
# invalidates this file. The rule detects upgrades through the package database, because packaged
# files keep their old timestamps.
precompile = cd / && $(CXX) $(DEFS) $(ASSENT_CPPFLAGS) $(PROTOBUF_CFLAGS) $(CPPFLAGS) \
	$(AM_CXXFLAGS) $(call with_optimization,-O0) -x c++-header -o - -
tests/support/precompiled.pch: tests/support/precompiled.h config.status \
	    $(wildcard /var/lib/dpkg/status /var/lib/rpm/rpmdb.sqlite)
	$(AM_V_GEN)$(MKDIR_P) $(@D) && ($(precompile) -E -dD) <$< >$@.new && \
	    sha256sum <$@.new >$@.sum && \
	    ($(precompile) -fpch-instantiate-templates -Xclang -fno-pch-timestamp) <$< >$@.new && \
	    mv $@.new $@
