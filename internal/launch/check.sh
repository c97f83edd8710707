# Exits with the status @STATUS@ if Spark cannot find Java. $1 is spark-submit. A site's wrapper, or a script that it has edited,
# may choose Java in its own way, so only Spark's own are judged.
own=$(command -v "$1")
grep -qs 'spark-class org.apache.spark.deploy.SparkSubmit' "$own" || exit 0
grep -qsE '(JAVA_HOME:?|\bPATH)=' "$own" "${own%/*}/load-spark-env.sh" "${own%/*}/spark-class" && exit 0
@FIND_JAVA@
command -v "$java" >/dev/null || exit @STATUS@
