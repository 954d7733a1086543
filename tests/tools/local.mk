# Tests of the scripts in tools/ and of the build system.
script_tests += tests/tools/test_tools.py
EXTRA_DIST += tests/tools/parallel-make tests/tools/pip-install tests/tools/test_tools.py
