# Implements `configure --enable-single-files`: each unity object in src/ is replaced with one
# object per source file. GNU make reads this file directly, without Automake (see tools/unity.mk).

# $(call compile_separately,TARGET,OBJECT-SUFFIX,COMMAND-PREFIX)
define compile_separately
$1_OBJECTS := $(filter-out %.parts.$2,$($1_OBJECTS)) $(patsubst %.cc,%.$1.$2,$(parts_of))
single_dependency_files += $(patsubst %.cc,%.$1.$2.d,$(parts_of))
%.$1.$2: %.cc
	@$$(MKDIR_P) $$(@D)
	$$(AM_V_CXX)$3 $$(CXX) $$(call cxxflags_of,$1) -MT $$@ -MD -MP -MF $$@.d -c -o $$@ $$<
endef

libtool_compile = $(LIBTOOL) $(AM_V_lt) --tag=CXX --mode=compile
$(foreach target,$(filter src_%,$(all_targets)), \
    $(if $(filter %.parts.$(OBJEXT),$($(target)_OBJECTS)), \
        $(eval $(call compile_separately,$(target),$(OBJEXT),))) \
    $(if $(filter %.parts.lo,$($(target)_OBJECTS)), \
        $(eval $(call compile_separately,$(target),lo,$(libtool_compile)))))

.DEFAULT_GOAL := all
include $(wildcard $(single_dependency_files))
