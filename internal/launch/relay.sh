# Runs a command as the first process of a container, passes signals on, and exits with the command's status.
# Only the command gets a signal, because it may forward it too. What it leaves behind then gets SIGTERM.
# The command would inherit a change to one of its variables, so those that are set before it starts have a prefix.
ha_dispatcher_signals=0
relay() {
  ha_dispatcher_signals=$((ha_dispatcher_signals + 1))
  kill -"$1" $! 2>/dev/null
}
# A shell runs no trap while a command is in the foreground, and makes one in the background ignore SIGINT and SIGQUIT.
# GNU's env can undo that, and so can bash.
if env --default-signal=INT "$0" -c : 2>/dev/null; then
  set -- env --default-signal=INT,QUIT "$0" -c 'exec "$@"' "$0" "$@"
fi
for ha_dispatcher_signal in TERM INT QUIT HUP USR1 USR2; do trap "relay $ha_dispatcher_signal" $ha_dispatcher_signal; done
(trap - INT QUIT; exec "$@") &
# A signal interrupts wait. If the command has ended at the same time, the next wait may no longer know it, and returns 127.
seen= status=127
while [ "$seen" != $ha_dispatcher_signals ]; do
  seen=$ha_dispatcher_signals
  wait $! 2>/dev/null
  set -- $?
  [ $1 = 127 ] || status=$1
done
[ $seen != 0 ] || exit $status
trap '' TERM
kill -TERM -$$ 2>/dev/null
# Wait five seconds at most, because no SIGKILL follows if the signal came from the task itself.
# Look twice, because a process can start another and exit while the list is being read.
tries=25
while [ $((tries -= 1)) -ge 0 ] && { others || others; }; do sleep 0.2 || sleep 1; done >/dev/null 2>&1
exit $status
