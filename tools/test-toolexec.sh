#!/bin/sh
# The go command starts the compiler and the linker through this script when it builds tests; see the Makefile.
#
# Several packages are built at once, so more threads in each tool would only add overhead.
# A package is compiled again for its own tests. That copy is built without inlining, which saves a quarter of the compiler's time.
# The copy that programs and other packages' tests link is the one of a release.
export GOGC=400 GOMAXPROCS=1
case "$*" in
  */compile\ *_test.go*) compiler=$1 && shift && exec "$compiler" -l "$@" ;;
esac
exec "$@"
