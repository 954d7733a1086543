# The header-only C++ interfaces. src/client/libassent/local.mk lists the other headers.
assentinclude_HEADERS += include/assent/acks.hpp include/assent/errors.hpp \
	include/assent/store.hpp
assentdetaildir = $(assentincludedir)/detail
assentdetail_HEADERS = include/assent/detail/handle.hpp
if WITH_MACHINE
assentinclude_HEADERS += include/assent/json.hpp include/assent/machine.hpp \
	include/assent/testing.hpp
assentdetail_HEADERS += include/assent/detail/carry.hpp \
	include/assent/detail/client.hpp include/assent/detail/description.hpp \
	include/assent/detail/encoding.hpp include/assent/detail/methods.hpp \
	include/assent/detail/names.hpp include/assent/detail/schema.hpp \
	include/assent/detail/replica.hpp include/assent/detail/test_clock.hpp \
	include/assent/detail/test_replicas.hpp include/assent/detail/test_task.hpp \
	include/assent/detail/test_values.hpp include/assent/detail/wire.hpp
endif
