#!/bin/bash
# A job that records its starts in the directory $1. Its Nth start ends with the code in the file exit-N, once that exists.
cd "$1" || exit
exec 9>lock
flock --nonblock 9 || touch overlapped
echo $$ >>starts
n=$(wc -l <starts)
echo "standard output of start $n"
echo "standard error of start $n" >&2
trap 'trap "" TERM; sleep 2 9>&-; exit 143' TERM # like Spark, it takes a moment to stop
until [ -s "exit-$n" ]; do
  sleep 0.5 9>&-
done
code=$(cat "exit-$n")
[ "$code" = 0 ] || echo "java.lang.IllegalStateException: no input" >&2
exit "$code"
