#!/bin/sh
# Prints a JAVA_HOME that is the installed JDK, except that its java uses only the quick compiler. The JVMs of tests
# end before the optimizing one pays off. Prints nothing if there is no JDK.
set -eu
jdk=$("${JAVA_HOME:+$JAVA_HOME/bin/}javac" -J-XshowSettings:properties -version 2>&1 | sed -n 's/^ *java\.home = //p')
[ -n "$jdk" ] || exit 0
home=${HA_DISPATCHER_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ha-dispatcher}/quick-jdk-$(ls -l "$jdk/bin/java" | cksum | cut -d ' ' -f 1)
if [ ! -x "$home/bin/java" ]; then
  mkdir -p "$home/bin"
  for file in "$jdk"/* "$jdk"/bin/*; do
    case ${file#"$jdk"} in /bin | /bin/java) ;; *) ln -sfn "$file" "$home${file#"$jdk"}" ;; esac
  done
  printf '#!/usr/bin/env bash\nexec "%s" -XX:TieredStopAtLevel=1 "$@"\n' "$jdk/bin/java" > "$home/bin/java"
  chmod +x "$home/bin/java"
fi
cd "$home" && pwd
