# Dependency checks that collect all failures, so that configure can report them in one message
# together with the packages to install.

# ASSENT_MISSING(DEPENDENCY, DEBIAN-PACKAGE)
# Records a missing dependency for ASSENT_REPORT_MISSING.
AC_DEFUN([ASSENT_MISSING], [
    assent_missing="$assent_missing
    $1: package $2"
    assent_packages="$assent_packages $2"
])

# ASSENT_PKG(VARIABLE-PREFIX, PKG-CONFIG-MODULE, DEBIAN-PACKAGE)
# Checks for a library with pkg-config.
AC_DEFUN([ASSENT_PKG], [
    PKG_CHECK_MODULES([$1], [$2], [], [ASSENT_MISSING([$2], [$3])])
])

# ASSENT_HEADER(HEADER, DEBIAN-PACKAGE)
# Checks for a header. The header is only preprocessed, because some take seconds to compile.
AC_DEFUN([ASSENT_HEADER], [
    AC_MSG_CHECKING([for $1])
    AC_PREPROC_IFELSE([AC_LANG_SOURCE([[#include <$1>]])],
        [AC_MSG_RESULT([yes])],
        [AC_MSG_RESULT([no])
         ASSENT_MISSING([$1], [$2])])
])

# ASSENT_PROGRAM(VARIABLE, PROGRAM, DEBIAN-PACKAGE)
# Searches PATH for a program and stores its path in VARIABLE.
AC_DEFUN([ASSENT_PROGRAM], [
    AC_PATH_PROG([$1], [$2])
    AS_IF([test -z "$$1"], [ASSENT_MISSING([$2], [$3])])
])

# ASSENT_REPORT_MISSING
# Fails with a list of the missing dependencies, if there are any.
AC_DEFUN([ASSENT_REPORT_MISSING], [
    AS_IF([test -n "$assent_missing"], [
        AC_MSG_ERROR([the following dependencies are missing (with their Debian 12 package names):
$assent_missing

Install them, then run configure again:
    apt-get install$assent_packages
])
    ])
])

# ASSENT_SANITIZE(FLAGS)
# Fails unless the compiler can compile and link a program with the given sanitizer flags.
AC_DEFUN([ASSENT_SANITIZE], [
    AC_MSG_CHECKING([whether $CXX links with $1])
    assent_save="$CXXFLAGS"
    CXXFLAGS="$CXXFLAGS $1"
    AC_LINK_IFELSE([AC_LANG_PROGRAM()],
        [AC_MSG_RESULT([yes])],
        [AC_MSG_RESULT([no])
         AC_MSG_ERROR([$CXX cannot link with $1. Install its sanitizer libraries
(for g++: libasan8, libubsan1 and libtsan2; for clang++: libclang-rt-22-dev).])])
    CXXFLAGS="$assent_save"
])
