# This executor writes it when it exits, unless Java refuses that with these options.
(export SPARK_LAUNCHER_OPTS="$write"; start "-XX:ArchiveClassesAtExit=$file $SPARK_EXECUTOR_OPTS") && [ -s "$file" ] && archive=-XX:ArchiveClassesAtExit=$file
rm -f "$file"
