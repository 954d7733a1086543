# The interface that the built-in stores implement.
EXTRA_DIST += src/daemon/app/application.h src/daemon/app/lease.h \
	src/daemon/app/write_effect.h
