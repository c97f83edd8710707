# Reads a properties file from stdin, and prints each entry of its spark.jars after a comma.
ha_dispatcher_list() {
  entry= jars= continued='(^|[^\])(\\\\)*\\$' key='^spark\.jars([[:blank:]]*[=:]|[[:blank:]]|$)(.*)'
  tr -d '\r' | {
    while read -r line; do
      [[ -z $entry && $line = [#!]* ]] && continue
      entry+=$line
      [[ $line =~ $continued ]] && entry=${entry%?} && continue
      [[ $entry =~ $key ]] && jars=${BASH_REMATCH[2]}
      entry=
    done
    # Spark trims the entries of the property, but not those of --jars. printf decodes the escapes that sed leaves.
    printf %b "$(sed -E 's/(\\[\\u])|\\/\1/g; s/[[:blank:]]*,[[:blank:],]*/,/g; s/,$//' <<<",$jars,")"
  }
}
