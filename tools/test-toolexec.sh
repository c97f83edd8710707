#!/bin/sh
# The go command starts the compiler and the linker through this script when it builds tests; see the Makefile.
#
# Several packages are built at once, so more threads in each tool would only add overhead.
# Test files are compiled without inlining. Their code runs once, and inlining it takes a quarter of the compiler's time.
export GOGC=400 GOMAXPROCS=1
case "$*" in
  */compile\ *_test.go*) compiler=$1 && shift && exec "$compiler" -l "$@" ;;
esac
exec "$@"
