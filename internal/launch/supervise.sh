# Runs a command. After SIGTERM, waits until all other processes of the task have ended too.
# $1 is "forward" if only this process gets the signal.
# The command would inherit a change to one of its variables, so those that are set before it starts have a prefix.
ha_dispatcher_mode=$1 ha_dispatcher_stopping=
shift
if [ "$ha_dispatcher_mode" = forward ]; then
  # A shell runs no trap while a command is in the foreground.
  trap 'trap "" TERM; ha_dispatcher_stopping=1; kill -TERM -$$ || kill $!' TERM
  "$@" &
  wait $!
else
  trap ha_dispatcher_stopping=1 TERM
  "$@"
fi
status=$?
# Look twice, because a process can start another and exit while the list is being read.
while [ "$ha_dispatcher_stopping" ] && { others || others; }; do sleep 0.2 || sleep 1; done >/dev/null 2>&1
exit $status
