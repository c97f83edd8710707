# Finds the settings that Spark would have without the dispatcher's options. The arguments are those of spark-submit,
# and $0 is a script in Spark's bin. It puts the settings before the secrets in the dispatcher's properties file. If
# --jars names the plug-in, $ha_dispatcher_jar, it prints the jars that must follow it.
ha_dispatcher_read() (
  set +euC
  unset IFS file own option
  settings() {
    for each in "${SPARK_CONF_DIR:-${SPARK_HOME:-${0%/*}/..}/conf}/spark-defaults.conf" "$file"; do
      [ -f "$each" ] && cat "$each"
      # The empty line ends a last property that ends with a backslash.
      echo; echo
    done
  }
  # A wrapper's own options precede the dispatcher's, which would replace them.
  for word; do
    pair=$option=$word option=$word
    [[ $word = --*=* ]] && pair=$word option=
    case $pair in
      --properties-file=*/@SECRETS_FILE@)
        # A file that a wrapper has edited stays as it is.
        [[ -f $word.sum && $(cksum <"$word") != "$(<"$word.sum")" ]] && break
        umask 077
        { settings; sed -n '/^@SECRETS_HEADING@$/,$p' "$word"; } >"$word~" && cat "$word~" >"$word"
        cksum <"$word" >"$word.sum"
        rm -f "$word~"
        break ;;
      --properties-file=*) file=${pair#*=} ;;
      --jars=*"$ha_dispatcher_jar"*)
        [ "$ha_dispatcher_jar" ] && { settings; echo "$own"; } | ha_dispatcher_list
        ha_dispatcher_jar= ;;
      --jars=* | -*=spark.jars=*) own=spark.jars=${pair#*jars=}
    esac
  done
)
