AC_PREREQ([2.69])
AC_INIT([assent], [1.0.0~rc2])
AC_CONFIG_SRCDIR([src/consensus/core/replica.h])
AC_CONFIG_AUX_DIR([build-aux])
AC_CONFIG_MACRO_DIR([m4])
# no-define omits the macro VERSION, which is also the name of an enumerator of etcd.
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects tar-pax dist-xz no-dist-gzip nostdinc no-define
    -Wall -Wno-portability])
AM_SILENT_RULES([yes])
m4_ifndef([PKG_PROG_PKG_CONFIG], [m4_fatal([pkg.m4 not found: install the package pkg-config])])

# Options that select compiler flags. A CXXFLAGS value from the user takes precedence over them.
AC_ARG_ENABLE([asan],
    [AS_HELP_STRING([--enable-asan], [build with AddressSanitizer and UndefinedBehaviorSanitizer])],
    [], [enable_asan=no])
AC_ARG_ENABLE([tsan],
    [AS_HELP_STRING([--enable-tsan], [build with ThreadSanitizer])],
    [], [enable_tsan=no])
AC_ARG_ENABLE([fuzz],
    [AS_HELP_STRING([--enable-fuzz],
        [build the fuzz targets (requires CXX=clang++-22 and implies --enable-asan)])],
    [], [enable_fuzz=no])
AC_ARG_ENABLE([werror],
    [AS_HELP_STRING([--enable-werror], [treat compiler warnings as errors])],
    [], [enable_werror=no])
AC_ARG_ENABLE([debug],
    [AS_HELP_STRING([--enable-debug],
        [check the preconditions in the core, and the protocol invariants after every step])],
    [], [enable_debug=no])
AC_ARG_ENABLE([single-files],
    [AS_HELP_STRING([--enable-single-files],
        [compile each source file separately, which speeds up incremental builds])],
    [], [enable_single_files=no])
AC_ARG_ENABLE([tests],
    [AS_HELP_STRING([--disable-tests], [do not build the tests or require their dependencies])],
    [], [enable_tests=yes])
AC_ARG_ENABLE([machine],
    [AS_HELP_STRING([--disable-machine],
        [do not build the state machine runtime, its commands or assent-gateway])],
    [], [enable_machine=yes])
AC_ARG_ENABLE([etcd],
    [AS_HELP_STRING([--disable-etcd], [do not build assent-etcd or require its dependencies])])
AC_ARG_WITH([jemalloc],
    [AS_HELP_STRING([--without-jemalloc],
        [use the C library's malloc instead of jemalloc, which costs more CPU time])],
    [], [with_jemalloc=yes])
AC_ARG_WITH([rocksdb],
    [AS_HELP_STRING([--without-rocksdb], [build without the kv application and assent-etcd])],
    [], [with_rocksdb=yes])

AS_IF([test "x$with_rocksdb" != xno], [: ${enable_etcd=yes}],
    [test "x$enable_etcd" != xyes], [enable_etcd=no],
    [AC_MSG_ERROR([assent-etcd needs RocksDB. Omit either --enable-etcd or --without-rocksdb.])])
AS_IF([test "x$enable_fuzz" = xyes], [enable_asan=yes])
AS_IF([test "x$enable_asan" = xyes && test "x$enable_tsan" = xyes],
    [AC_MSG_ERROR([--enable-tsan cannot be combined with --enable-asan or --enable-fuzz.
Use a separate build directory for each.])])
AS_IF([test "x$enable_asan" = xyes || test "x$enable_tsan" = xyes],
    [: ${CXXFLAGS="-O1 -g"}],
    [AS_IF([test "x$enable_debug" = xyes], [: ${CXXFLAGS="-O2 -g"}], [: ${CXXFLAGS="-O2 -g1"}])])

AC_PROG_CC
AC_PROG_CXX
AC_LANG([C++])
AC_MSG_CHECKING([whether $CXX compiles for a 64-bit little-endian system])
AC_COMPILE_IFELSE([AC_LANG_SOURCE([[
#if __SIZEOF_POINTER__ != 8 || __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error
#endif
]])], [AC_MSG_RESULT([yes])], [AC_MSG_RESULT([no])
    AC_MSG_ERROR([assent needs a 64-bit little-endian system, and $CXX does not compile for one.
Use amd64 (x86_64) or arm64 (aarch64), with a 64-bit operating system.])])
AM_PROG_AR
AC_PROG_RANLIB
LT_INIT([disable-static])
AC_PROG_LN_S
AC_PROG_SED
PKG_PROG_PKG_CONFIG([0.29])

ASSENT_CXXFLAGS="-std=c++23 -Wall -Wextra -pthread"
AC_MSG_CHECKING([whether $CXX has the C++23 library of GCC 16])
assent_save="$CXXFLAGS"
CXXFLAGS="$CXXFLAGS -std=c++23"
AC_COMPILE_IFELSE([AC_LANG_SOURCE([[
#include <version>
#if _GLIBCXX_RELEASE < 16 || (defined __clang__ && __clang_major__ < 22)
#error
#endif
]])], [AC_MSG_RESULT([yes])], [AC_MSG_RESULT([no])
    AC_MSG_ERROR([$CXX is too old. Use GCC 16 or later, or clang 22 or later with that
GCC's libstdc++, for example: ./configure CC=gcc-16 CXX=g++-16])])
CXXFLAGS="$assent_save"

# ---- Dependencies. All checks run first, so that one error lists every missing package.
AS_IF([test -z "$PKG_CONFIG"],
    [AC_MSG_ERROR([pkg-config was not found. Install it with: apt-get install pkg-config])])
assent_missing=
assent_packages=
ASSENT_PKG([QB], [libqb >= 2.0], [libqb-dev])
ASSENT_PKG([CPG], [libcpg >= 3.0], [libcpg-dev])
ASSENT_PKG([QUORUM], [libquorum >= 3.0], [libquorum-dev])
ASSENT_PKG([VOTEQUORUM], [libvotequorum >= 3.0], [libvotequorum-dev])
ASSENT_PKG([CMAP], [libcmap >= 3.0], [libcmap-dev])
ASSENT_PKG([CFG], [libcfg >= 3.1], [libcfg-dev])
ASSENT_PKG([PROTOBUF], [protobuf-lite >= 3.12], [libprotobuf-dev])
ASSENT_PROGRAM([PROTOC], [protoc], [protobuf-compiler])
ASSENT_PKG([GNUTLS], [gnutls >= 3.6], [libgnutls28-dev])
ASSENT_PKG([FMT], [fmt], [libfmt-dev])
ASSENT_PKG([MICROHTTPD], [libmicrohttpd >= 0.9.71], [libmicrohttpd-dev])
ASSENT_PKG([ARCHIVE], [libarchive >= 3.4], [libarchive-dev])
ASSENT_PKG([PUGIXML], [pugixml], [libpugixml-dev])
ASSENT_HEADER([CLI/CLI.hpp], [libcli11-dev])
ASSENT_HEADER([nlohmann/json.hpp], [nlohmann-json3-dev])
AS_IF([test "x$enable_machine" != xno],
    [ASSENT_HEADER([msgpack/version.hpp], [libmsgpack-cxx-dev])])
ASSENT_HEADER([xxhash.h], [libxxhash-dev])
ASSENT_PKG([SQLITE], [sqlite3 >= 3.37], [libsqlite3-dev])
AS_IF([test "x$with_rocksdb" != xno], [
    ASSENT_PKG([ROCKSDB], [rocksdb >= 7.8], [librocksdb-dev])
    AC_DEFINE([ASSENT_WITH_ROCKSDB], [1], [The kv application is built in.])
])
AS_IF([test "x$enable_etcd" != xno], [
    ASSENT_PKG([FULL_PROTOBUF], [protobuf >= 3.12], [libprotobuf-dev])
    ASSENT_PKG([NGHTTP2], [libnghttp2 >= 1.43], [libnghttp2-dev])
    ASSENT_PKG([SODIUM], [libsodium], [libsodium-dev])
    ASSENT_PKG([CRYPT], [libxcrypt], [libcrypt-dev])
    ASSENT_PKG([ZLIB], [zlib], [zlib1g-dev])
    ASSENT_HEADER([boost/beast/version.hpp], [libboost-dev])
    AC_SUBST([ETCD_CFLAGS],
        ["$FULL_PROTOBUF_CFLAGS $NGHTTP2_CFLAGS $SODIUM_CFLAGS $CRYPT_CFLAGS $ZLIB_CFLAGS"])
    AC_SUBST([ETCD_LIBS],
        ["$FULL_PROTOBUF_LIBS $NGHTTP2_LIBS $SODIUM_LIBS $CRYPT_LIBS $ZLIB_LIBS"])
])
# The sanitizers provide their own allocator.
AS_IF([test "x$enable_asan$enable_tsan" != xnono], [with_jemalloc=no])
# MALLOC_LIBS must follow the objects that call malloc on the link command line, because the linker
# drops a library that no preceding object needs.
AS_IF([test "x$with_jemalloc" != xno],
    [ASSENT_PKG([MALLOC], [jemalloc >= 5.0], [libjemalloc-dev])])
AS_IF([test "x$enable_tests" = xyes], [
    ASSENT_PKG([GTEST], [gtest_main], [libgtest-dev])
])
PKG_CHECK_MODULES([BENCHMARK], [benchmark], [have_benchmark=yes], [have_benchmark=no])
PKG_CHECK_MODULES([PEERS], [hiredis libnghttp2 raft libuv], [have_peers=yes], [have_peers=no])
PKG_CHECK_MODULES([FUSE], [fuse3 >= 3.3], [have_fuse=yes], [have_fuse=no])
ASSENT_REPORT_MISSING
# Every layer formats strings with fmt.
CPPFLAGS="$CPPFLAGS $FMT_CFLAGS"
LIBS="$FMT_LIBS $LIBS"
AM_CONDITIONAL([WITH_ROCKSDB], [test "x$with_rocksdb" != xno])
AM_CONDITIONAL([WITH_MACHINE], [test "x$enable_machine" != xno])
AM_CONDITIONAL([WITH_ETCD], [test "x$enable_etcd" != xno])
AM_CONDITIONAL([WITH_TESTS], [test "x$enable_tests" = xyes])
AM_CONDITIONAL([HAVE_BENCHMARK], [test "x$have_benchmark" = xyes])
AM_CONDITIONAL([HAVE_PEERS], [test "x$have_peers" = xyes])
AM_CONDITIONAL([HAVE_FUSE], [test "x$have_fuse" = xyes])
AM_CONDITIONAL([DEBUG], [test "x$enable_debug" = xyes])
AM_CONDITIONAL([SINGLE_FILES], [test "x$enable_single_files" = xyes])
AC_CHECK_DECL([__clang__], [is_clang=yes], [is_clang=no], [[// No header is needed.]])
# The precompiled header includes GoogleTest even without the tests, so that ./demo and ./check
# compile identical objects and can share the compiler cache.
PKG_CHECK_EXISTS([gtest], [have_gtest=yes], [have_gtest=no])
AM_CONDITIONAL([WITH_PRECOMPILED_HEADER],
    [test "x$is_clang,$have_gtest,$enable_single_files" = xyes,yes,no])

# ---- Compiler and linker flags
ASSENT_LDFLAGS=-pthread
ASSENT_CPPFLAGS=
AS_IF([test "x$enable_asan" = xyes], [
    # The checks on every pointer dereference are disabled because they increase the compile time by
    # a third, and ASan detects most of the same errors.
    assent_sanitize="-fsanitize=address,undefined -fno-sanitize=null,alignment,object-size,vptr"
    ASSENT_SANITIZE([$assent_sanitize])
    ASSENT_CXXFLAGS="$ASSENT_CXXFLAGS $assent_sanitize -fno-sanitize-recover=undefined"
    ASSENT_CXXFLAGS="$ASSENT_CXXFLAGS -fno-omit-frame-pointer"
    ASSENT_LDFLAGS="$ASSENT_LDFLAGS $assent_sanitize"
    ASSENT_CPPFLAGS=-DASSENT_SANITIZED
])
AS_IF([test "x$enable_tsan" = xyes], [
    ASSENT_SANITIZE([-fsanitize=thread])
    ASSENT_CXXFLAGS="$ASSENT_CXXFLAGS -fsanitize=thread -fno-omit-frame-pointer"
    ASSENT_LDFLAGS="$ASSENT_LDFLAGS -fsanitize=thread"
    ASSENT_CPPFLAGS=-DASSENT_SANITIZED
])
AS_IF([test "x$enable_fuzz" = xyes], [
    ASSENT_SANITIZE([-fsanitize=fuzzer-no-link])
    ASSENT_CXXFLAGS="$ASSENT_CXXFLAGS -fsanitize=fuzzer-no-link"
])
ASSENT_CFLAGS=
AS_IF([test "x$enable_werror" = xyes], [
    ASSENT_CXXFLAGS="$ASSENT_CXXFLAGS -Werror"
    ASSENT_CFLAGS=-Werror
])
AS_IF([test "x$enable_debug" = xyes],
    [ASSENT_CPPFLAGS="$ASSENT_CPPFLAGS -DASSENT_CHECK_INVARIANTS -D_GLIBCXX_ASSERTIONS"])
AS_IF([test "x$enable_debug" = xyes || test "x$enable_fuzz" = xyes],
    [ASSENT_CPPFLAGS="$ASSENT_CPPFLAGS -DASSENT_CHECK_PRECONDITIONS=1"])
AC_SUBST([ASSENT_CPPFLAGS])
AC_SUBST([ASSENT_CXXFLAGS])
AC_SUBST([ASSENT_CFLAGS])
AC_SUBST([ASSENT_LDFLAGS])

# ---- Installation directories. With a standard prefix, sysconfdir defaults to /etc, so that the
# configuration is next to /etc/corosync.
AS_CASE([$prefix], [NONE|/usr|/usr/local],
    [AS_IF([test "x$sysconfdir" = 'x${prefix}/etc'], [sysconfdir=/etc])])

# systemd searches for units, sysusers.d and tmpfiles.d under both /usr and /usr/local.
AC_ARG_WITH([systemdsystemunitdir],
    [AS_HELP_STRING([--with-systemdsystemunitdir=DIR],
        [directory for systemd units, or "no" (default: PREFIX/lib/systemd/system)])],
    [], [with_systemdsystemunitdir='${prefix}/lib/systemd/system'])
# Pacemaker searches only /usr/lib/ocf. With another prefix, create a symbolic link there.
AC_ARG_WITH([ocfdir],
    [AS_HELP_STRING([--with-ocfdir=DIR],
        [directory for Pacemaker resource agents (default: PREFIX/lib/ocf/resource.d)])],
    [], [with_ocfdir='${prefix}/lib/ocf/resource.d'])
AC_ARG_WITH([initdir],
    [AS_HELP_STRING([--with-initdir=DIR],
        [directory for the System V init script (default: do not install it)])],
    [], [with_initdir=no])
# The system's interpreter is preferred because it has Debian's modules. The directory is computed
# by make, so that it follows "make install prefix=DIR".
AC_ARG_VAR([PYTHON], [the Python interpreter for which the modules are installed])
AC_PATH_PROG([PYTHON], [python3], [false], [/usr/bin$PATH_SEPARATOR$PATH])
AC_ARG_WITH([pythondir],
    [AS_HELP_STRING([--with-pythondir=DIR],
        [directory for Python modules (default: the one under PREFIX that PYTHON searches)])],
    [], [AS_IF([test "x$PYTHON" = xfalse],
        [with_pythondir='${prefix}/lib/python3/dist-packages'],
        [with_pythondir='$(shell $(PYTHON) $(top_srcdir)/tools/python-site-dir "$(prefix)")'])])
AC_SUBST([assentpythondir], [$with_pythondir])
AM_CONDITIONAL([WITH_SYSTEMD], [test "x$with_systemdsystemunitdir" != xno])
AM_CONDITIONAL([WITH_SYSV], [test "x$with_initdir" != xno])
AC_SUBST([systemdsystemunitdir], [$with_systemdsystemunitdir])
AC_SUBST([sysvinitdir], [$with_initdir])
AC_SUBST([ocfdir], [$with_ocfdir/assent])

# The manual pages of the library functions are generated from assent.h. They are optional.
AC_PATH_PROG([DOXYGEN], [doxygen])
AC_PATH_PROG([DOXYGEN2MAN], [doxygen2man])
AS_IF([test -n "$DOXYGEN" && test -n "$DOXYGEN2MAN"],
    [assent_api_pages=yes],
    [assent_api_pages="no (install doxygen and doxygen2man to build them)"])
AM_CONDITIONAL([WITH_API_PAGES], [test "x$assent_api_pages" = xyes])

AC_CONFIG_FILES([Makefile src/client/cpg/libassent-cpg.pc src/client/libassent/libassent.pc
    src/client/sqlite/libassent-sqlite.pc])
AC_OUTPUT

AS_IF([test "x$enable_debug" = xyes],
    [assent_invariants="checked after every step"],
    [assent_invariants="not checked"])
AC_MSG_NOTICE([
    $PACKAGE_STRING
    compiler:         $CXX $ASSENT_CXXFLAGS $CXXFLAGS
    prefix:           $prefix
    kv application:   $with_rocksdb
    state machines:   $enable_machine
    assent-etcd:      $enable_etcd
    jemalloc:         $with_jemalloc
    invariants:       $assent_invariants
    tests:            $enable_tests
    micro benchmarks: $have_benchmark
    peer benchmarks:  $have_peers
    section 3 pages:  $assent_api_pages
])
