# Bash runs this before every script of the task, as BASH_ENV. It must work with bash 3.2, and with set -eu.

# Run the agent's own BASH_ENV, which bash would expand. It may name another one for later scripts.
ha_dispatcher_hook=${BASH_ENV-}
eval "ha_dispatcher_own=\"${ha_dispatcher_env-}\""
if [[ $ha_dispatcher_own =~ ^(~[[:alnum:]_.-]*)/ ]]; then
  eval "ha_dispatcher_own=${BASH_REMATCH[1]}/\${ha_dispatcher_own#*/}"
fi
if [ -f "$ha_dispatcher_own" ]; then
  # As in bash, set -e applies within that file, but not to the status with which it ends.
  ha_dispatcher_strict=
  trap '[[ $BASH_SOURCE = "$ha_dispatcher_hook" && $- = *e* ]] && set +e && ha_dispatcher_strict=1; :' RETURN
  . "$ha_dispatcher_own"
  trap - RETURN
  [ -z "$ha_dispatcher_strict" ] || set -e
fi
[ "${BASH_ENV-}" = "$ha_dispatcher_hook" ] || export ha_dispatcher_env=${BASH_ENV-} BASH_ENV=$ha_dispatcher_hook

# Reads the settings again, and sets ha_dispatcher_args to the arguments with the new list of jars.
ha_dispatcher_update() {
  local word option= jar=${ha_dispatcher_jar-}
  local old=$jar${ha_dispatcher_jars-}
  ha_dispatcher_jars=$(ha_dispatcher_read "$@") ha_dispatcher_args=()
  for word; do
    [[ $jar && $option = --jars && $word = *"$old"* ]] && word=${word%%"$old"*}$jar$ha_dispatcher_jars${word#*"$old"} jar=
    ha_dispatcher_args+=("$word") option=$word
  done
}

# A site may wrap or rename spark-class, so there can be several. Each may change where the settings are, as may
# spark-env.sh. The trap runs before each command and follows these changes, so nothing has to run early or twice.
case "$0 ${1-}" in */spark-class\ ?* | *.SparkSubmit)
  # Spark's own is the last script. The driver inherits nothing of the hook.
  if grep -qs launcher.Main "$0"; then
    [ "$BASH_ENV" != "$BASH_SOURCE" ] || BASH_ENV=${ha_dispatcher_env-}
    [ "$BASH_ENV" ] || unset BASH_ENV
    export -n ${!ha_dispatcher_*}
  fi
  ha_dispatcher_seen=
  trap '{ ha_dispatcher_now=${SPARK_CONF_DIR-}:${SPARK_HOME-}:${SPARK_ENV_LOADED-}
    [ "$ha_dispatcher_now" = "$ha_dispatcher_seen" ] || { ha_dispatcher_update "$@" && set -- "${ha_dispatcher_args[@]}"; }
    ha_dispatcher_seen=$ha_dispatcher_now; } 2>/dev/null' DEBUG
esac
