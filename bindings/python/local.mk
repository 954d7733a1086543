# The Python bindings, which load the C library.
assentpackagedir = $(assentpythondir)/assent
dist_assentpackage_DATA = bindings/python/assent/_store.py bindings/python/assent/asyncio.py \
	bindings/python/assent/_sqlite.py bindings/python/assent/_storage.py \
	bindings/python/assent/_trial.py bindings/python/assent/_verify.py \
	bindings/python/assent/py.typed
EXTRA_DIST += bindings/python/assent/__init__.py
if WITH_MACHINE
assentmachinedir = $(assentpackagedir)/machine
dist_assentmachine_DATA = bindings/python/assent/machine/__init__.py \
	bindings/python/assent/machine/_carry.py \
	bindings/python/assent/machine/_client.py \
	bindings/python/assent/machine/_codec.py \
	bindings/python/assent/machine/_context.py \
	bindings/python/assent/machine/_defaults.py \
	bindings/python/assent/machine/_definition.py \
	bindings/python/assent/machine/_errors.py \
	bindings/python/assent/machine/_driver.py \
	bindings/python/assent/machine/_loader.py \
	bindings/python/assent/machine/_marks.py \
	bindings/python/assent/machine/_mistyped.py \
	bindings/python/assent/machine/_native.py \
	bindings/python/assent/machine/_perturb.py \
	bindings/python/assent/machine/_replica.py \
	bindings/python/assent/machine/_types.py \
	bindings/python/assent/machine/_task.py \
	bindings/python/assent/machine/_test_task.py \
	bindings/python/assent/machine/_watch.py \
	bindings/python/assent/machine/testing.py
allocator_pythondir = $(docdir)/examples/allocator
dist_allocator_python_SCRIPTS = examples/allocator/allocator.py
dist_allocator_python_DATA = examples/allocator/test_allocator.py
endif

# The installed module loads libassent from this directory, so that it works without ldconfig and
# with any prefix. If the value is empty, the module relies on the dynamic linker's search path.
python_libdir = $(libdir)
install-python:
	$(MKDIR_P) '$(DESTDIR)$(assentpackagedir)'
	$(SED) 's|^_LIBRARY_DIRECTORY = ""|_LIBRARY_DIRECTORY = "$(python_libdir)"|' \
	    $(top_srcdir)/bindings/python/assent/__init__.py \
	    >'$(DESTDIR)$(assentpackagedir)/__init__.py'
	chmod 644 '$(DESTDIR)$(assentpackagedir)/__init__.py'
	@test -n '$(DESTDIR)' || \
	    $(PYTHON) -c 'import sys; sys.exit(sys.argv[1] not in sys.path)' '$(assentpythondir)' \
	    || \
	    echo 'Note: $(PYTHON) does not search $(assentpythondir). Add it to PYTHONPATH.'
uninstall-python:
	rm -f '$(DESTDIR)$(assentpackagedir)/__init__.py'
.PHONY: install-python uninstall-python
