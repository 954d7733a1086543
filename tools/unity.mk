# Unity builds. The sources of a library or program are compiled as a single file, which is faster
# because the compiler spends most of its time on headers. A target declares this with two lines:
#
#   nodist_src_corosync_libassent_cmap_a_SOURCES = src/corosync/libassent_cmap_a.parts.cc
#   EXTRA_src_corosync_libassent_cmap_a_SOURCES = src/corosync/query.cc src/corosync/query.h ...

# The canonical names of all libraries and programs, such as src_consensus_core_libassent_core_a.
all_targets = $(sort $(patsubst %_OBJECTS,%, \
	$(filter-out am_% nodist_%,$(filter %_OBJECTS,$(.VARIABLES)))))
# Each of these functions takes a canonical name.
parts_of = $(filter %.cc,$(EXTRA_$1_SOURCES))
translation_units_of = $(filter %.cc,$($1_SOURCES) $(nodist_$1_SOURCES))
cppflags_of = $(DEFS) $(or $($1_CPPFLAGS),$(AM_CPPFLAGS)) $(CPPFLAGS)
cxxflags_of = $(cppflags_of) $(or $($1_CXXFLAGS),$(AM_CXXFLAGS)) $(CXXFLAGS)

%.parts.cc: Makefile
	@$(MKDIR_P) $(@D) && printf '#include "%s"\n' \
	    $(patsubst src/%,%,$(call parts_of,$(subst /,_,$*))) >$@.$$$$ && \
	    { cmp -s $@.$$$$ $@ && rm $@.$$$$ || mv $@.$$$$ $@; }
CLEANFILES += $(filter %.parts.cc,$(foreach target,$(all_targets),$(nodist_$(target)_SOURCES)))

# The file is included through an assignment, because Automake places assignments before its rules,
# which must see the changed lists of objects.
EXTRA_DIST += tools/single-files.mk
if SINGLE_FILES
single_files := $(eval include $(top_srcdir)/tools/single-files.mk)
CLEANFILES += $(single_dependency_files)
endif
