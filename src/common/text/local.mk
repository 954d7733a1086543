# Text for terminals. assentctl and the arbiter's programs compile these files with their own.
text_sources = \
	src/common/text/encoding.cc src/common/text/encoding.h \
	src/common/text/table.cc src/common/text/table.h
report_sources = src/common/text/report.cc src/common/text/report.h
