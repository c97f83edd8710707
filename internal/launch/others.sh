# Succeeds if the task has a process besides this one.
others() {
  # On macOS, pgrep leaves out its own ancestors.
  [ -e /proc/self/stat ] || { pgrep -g $$; return; }
  for file in /proc/[0-9]*/stat; do
    read -r stat <"$file" || continue
    # process, state, parent, group, session
    set -- ${stat%% *} ${stat##*) }
    [ "$1" != $$ ] && [ "$2" != Z ] && { [ "$4" = $$ ] || [ "$5" = $$ ]; } && return
  done
  return 1
}
