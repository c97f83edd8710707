# Prints a command that adds options for Java. It runs in a shell of its own, so that no other variable changes.
ha_dispatcher_archive() (
  # All of this may fail: Spark starts without an archive, too.
  {
    home=@HOME@ java=$(readlink -f "$(command -v "${JAVA_HOME:+$JAVA_HOME/bin/}java")") dir=/var/tmp/ha-dispatcher-$(id -u)
    conf=${SPARK_CONF_DIR:-$home/conf}
    # Java archives nothing if the class path begins with a directory that has files.
    [ "$(ls -A "$conf/")" ] && exit
    echo "$@OPTIONS@ $SPARK_LAUNCHER_OPTS $JAVA_TOOL_OPTIONS $JDK_JAVA_OPTIONS $_JAVA_OPTIONS" | grep -E '@CONCERNS@' && exit
    mkdir -m 700 "$dir"
    # Check the type and the owner at once, because another user could swap a link and a directory between two checks.
    [ "$(find "$dir" -prune -type d -user "$(id -u)")" ] && ls "$home"/jars/spark-core_*.jar || exit
    describe() { stat -L -c '%n %s %Y' "$@"; }
    length() { stat -c %s "$1"; }
    case $OSTYPE in darwin*)
      describe() { /usr/bin/stat -L -f '%N %z %m' "$@"; }
      length() { /usr/bin/stat -f %z "$1"; }
    esac
    # An upgrade of Spark or Java changes the name.
    name=$dir/$({ echo "$home $conf $SPARK_EXECUTOR_CLASSPATH $SPARK_DIST_CLASSPATH"; describe "$java" "$home"/jars/*; } | cksum | tr ' ' -)
    # Java would say on the standard output that an archive does not match.
    launcher=-XX:TieredStopAtLevel=1 quiet='-Xlog:cds=off -Xlog:cds+dynamic=off' archive=
    start() { # with these options and the class path of an executor, but without an executor
      SPARK_EXECUTOR_OPTS="$* -version" "$home/bin/spark-class" org.apache.spark.executor.CoarseGrainedExecutorBackend
    }
    # A damaged archive can crash Java, so each is verified once. From then on, its name contains its size.
    for file in "$name"-new.*; do
      # Java writes the beginning of the file last.
      if [ "$(head -c 4 "$file" | LC_ALL=C tr -d '\0')" ]; then
        start "-XX:ErrorFile=/dev/null -Xshare:on -XX:+VerifySharedSpaces -XX:SharedArchiveFile=$file" && mv "$file" "$name.$(length "$file")" || rm -f "$file"
      fi
    done
    for file in $(ls -S "$name".*); do
      [ "$(length "$file")" = "${file##*.}" ] && archive="-XX:SharedArchiveFile=$file $quiet" && break
    done
    # Only one driver and one executor an hour try to write it.
    hour=$name-$(date +%F-%H)
    if ! [ "$archive" ] && @FIRST@; then
      find "$dir" -mindepth 1 -mtime +30 ! -name 'spark-*' -delete
      file=$(mktemp "$name-new.XXXXXX") write="$launcher -XX:ArchiveClassesAtExit=$name-launcher"
      @WRITE@
    fi
    [ -s "$name-launcher" ] && launcher="$launcher -XX:SharedArchiveFile=$name-launcher $quiet"
  } </dev/null >/dev/null 2>&1
  echo "export SPARK_LAUNCHER_OPTS=\"$launcher \$SPARK_LAUNCHER_OPTS\"" ${archive:+"@OPTIONS@=\"$archive \$@OPTIONS@\""}
)
eval "$(ha_dispatcher_archive)"
