# The tests of the Python bindings, which need no daemon.
machine_python_tests = tests/python/test_calls.py tests/python/test_machine.py \
	tests/python/test_mistakes.py
python_tests = tests/python/test_assent.py $(machine_python_tests)
script_tests += tests/python/test_assent.py
if WITH_MACHINE
script_tests += $(machine_python_tests)
endif
$(python_tests:.py=.log) $(python_tests:.py=.py.log): src/client/libassent/libassent.la
EXTRA_DIST += $(python_tests) tests/python/scripted_daemon.py
