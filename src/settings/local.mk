noinst_LIBRARIES += src/settings/libassent_settings.a
settings_sources = \
	src/settings/config.cc src/settings/config.h \
	src/settings/document.cc src/settings/document.h \
	src/settings/keys.cc src/settings/keys.h \
	src/settings/syntax.cc src/settings/syntax.h
nodist_src_settings_libassent_settings_a_SOURCES = src/settings/libassent_settings_a.parts.cc
EXTRA_src_settings_libassent_settings_a_SOURCES = $(settings_sources)
settings_library = src/settings/libassent_settings.a
