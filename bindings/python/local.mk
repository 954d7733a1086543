# The Python bindings, which load the C library.
dist_assentpython_DATA = bindings/python/assent_kv.py
EXTRA_DIST += bindings/python/assent.py
assentmachinedir = $(assentpythondir)/assent_machine
dist_assentmachine_DATA = bindings/python/assent_machine/__init__.py \
	bindings/python/assent_machine/_client.py \
	bindings/python/assent_machine/_codec.py \
	bindings/python/assent_machine/_context.py \
	bindings/python/assent_machine/_definition.py \
	bindings/python/assent_machine/_errors.py \
	bindings/python/assent_machine/_host.py \
	bindings/python/assent_machine/_native.py \
	bindings/python/assent_machine/_perturb.py \
	bindings/python/assent_machine/_replica.py \
	bindings/python/assent_machine/_types.py \
	bindings/python/assent_machine/_watch.py \
	bindings/python/assent_machine/py.typed \
	bindings/python/assent_machine/testing.py

# The installed module loads libassent from this directory, so that it works without ldconfig and
# with any prefix. If the value is empty, the module relies on the dynamic linker's search path.
python_libdir = $(libdir)
# Type checkers ignore the hints of an installed module that is not a package (PEP 561), so each of
# these modules is also linked into a stub package.
python_stubs = assent assent_kv
install-python:
	$(MKDIR_P) '$(DESTDIR)$(assentpythondir)'
	$(SED) 's|^_LIBRARY_DIRECTORY = ""|_LIBRARY_DIRECTORY = "$(python_libdir)"|' \
	    $(top_srcdir)/bindings/python/assent.py >'$(DESTDIR)$(assentpythondir)/assent.py'
	chmod 644 '$(DESTDIR)$(assentpythondir)/assent.py'
	for module in $(python_stubs); do \
	    $(MKDIR_P) "$(DESTDIR)$(assentpythondir)/$$module-stubs" && \
	    ln -sf ../$$module.py "$(DESTDIR)$(assentpythondir)/$$module-stubs/__init__.pyi" || exit; \
	done
	@test -n '$(DESTDIR)' || \
	    $(PYTHON) -c 'import sys; sys.exit(sys.argv[1] not in sys.path)' '$(assentpythondir)' \
	    || \
	    echo 'Note: $(PYTHON) does not search $(assentpythondir). Add it to PYTHONPATH.'
uninstall-python:
	rm -f '$(DESTDIR)$(assentpythondir)/assent.py'
	for module in $(python_stubs); do rm -rf "$(DESTDIR)$(assentpythondir)/$$module-stubs"; done
.PHONY: install-python uninstall-python

allocator_pythondir = $(docdir)/examples/allocator
dist_allocator_python_SCRIPTS = examples/allocator/allocator.py
dist_allocator_python_DATA = examples/allocator/test_allocator.py

script_tests += bindings/python/test_assent.py bindings/python/test_machine.py
python_log = bindings/python/test_assent.py.log bindings/python/test_assent.log \
	bindings/python/test_machine.py.log bindings/python/test_machine.log
$(python_log): src/libassent/libassent.la
EXTRA_DIST += bindings/python/test_assent.py bindings/python/scripted_daemon.py \
	bindings/python/counter.py bindings/python/test_machine.py
