noinst_LIBRARIES += src/common/settings/libassent_settings.a
settings_sources = \
	src/common/settings/agent_report.h \
	src/common/settings/config.cc src/common/settings/config.h \
	src/common/settings/document.cc src/common/settings/document.h \
	src/common/settings/keys.cc src/common/settings/keys.h \
	src/common/settings/syntax.cc src/common/settings/syntax.h
nodist_src_common_settings_libassent_settings_a_SOURCES = \
	src/common/settings/libassent_settings_a.parts.cc
EXTRA_src_common_settings_libassent_settings_a_SOURCES = $(settings_sources)
settings_library = src/common/settings/libassent_settings.a
