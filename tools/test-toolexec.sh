#!/usr/bin/env bash
# The go command starts the compiler and the linker through this script when it builds tests; see the Makefile.
#
# Several packages are built at once, so more threads in each tool would only add overhead. A tool ends within seconds, so it
# collects garbage only when it nears the limit.
export GOGC=off GOMEMLIMIT=1GiB GOMAXPROCS=1

# Code that only tests link is built without inlining and without the CPU profile, which saves a third of the compiler's time.
# That is a package's copy for its own tests, the helpers of tests, and the libraries that only they use. Go's cache cannot tell
# the difference, so nothing that a release links may match here.
case "$*" in
  */compile\ *_test.go* | */compile\ *_testmain.go | */compile\ *\ -p\ */ha-dispatcher/internal/test* | */compile\ *\ -p\ go/types\ * | \
    */compile\ *\ -p\ github.com/getkin/* | */compile\ *\ -p\ pgregory.net/*)
    arguments=()
    for argument in "${@:2}"; do
      [[ $argument == -pgoprofile=* ]] || arguments+=("$argument")
    done
    exec "$1" -l "${arguments[@]}"
    ;;
esac
exec "$@"
