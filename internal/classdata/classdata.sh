# All of this may fail: Spark starts without an archive, too.
{
  home=@HOME@ java=$(readlink -f "$(command -v "${JAVA_HOME:+$JAVA_HOME/bin/}java")") dir=/var/tmp/ha-dispatcher-$(id -u)
  mkdir -m 700 "$dir"
  if [ -O "$dir" ] && ! [ -L "$dir" ]; then
    # With the same class path, drivers and executors can use the same archive.
    plugin=$(ls -t "$dir"/*.jar | head -n 1)
    [ "$plugin" ] && export SPARK_DIST_CLASSPATH="${SPARK_DIST_CLASSPATH:+$SPARK_DIST_CLASSPATH:}$plugin"
    # Java archives nothing if the class path contains a directory with files.
    conf=$(ls "${SPARK_CONF_DIR:-$home/conf}" | grep -v '\.template$')
    [ "$conf" ] || export SPARK_CONF_DIR="$dir/none"
    describe() { stat -L -c '%n %s %Y' "$@"; }
    length() { stat -c %s "$1"; }
    case $OSTYPE in darwin*)
      describe() { /usr/bin/stat -L -f '%N %z %m' "$@"; }
      length() { /usr/bin/stat -f %z "$1"; }
    esac
    # An upgrade of Spark or Java changes the name.
    name=$dir/$({ echo "$home $SPARK_CONF_DIR $SPARK_EXECUTOR_CLASSPATH $SPARK_DIST_CLASSPATH"; describe "$java" $plugin "$home"/jars/*; } | cksum | tr ' ' -)
    launcher='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC' archive=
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
      [ "$(length "$file")" = "${file##*.}" ] && archive=-XX:SharedArchiveFile=$file && break
    done
    # Only one driver and one executor an hour try to write it.
    hour=$name-$(date +%F-%H)
    if ! [ "$archive$conf" ] && ls "$home"/jars/spark-core_*.jar && @FIRST@; then
      find "$dir" -mindepth 1 -mtime +30 ! -name '*.jar' -delete
      file=$(mktemp "$name-new.XXXXXX") write="$launcher -XX:ArchiveClassesAtExit=$name-launcher"
      @WRITE@
    fi
    [ -s "$name-launcher" ] && launcher="$launcher -XX:SharedArchiveFile=$name-launcher"
    export @OPTIONS@="$archive $@OPTIONS@" SPARK_LAUNCHER_OPTS="$launcher $SPARK_LAUNCHER_OPTS"
  fi
} </dev/null >/dev/null 2>&1
