# Sets $java to the Java that Spark's bin/spark-class would run. It takes spark-submit from $1, and shifts that away.
bin=$(dirname "$(command -v "$1")")
shift
if [ -z "$SPARK_HOME" ] && [ -f "$bin/find_spark_home.py" ]; then
  # installed by pip
  SPARK_HOME=$(${PYSPARK_DRIVER_PYTHON:-${PYSPARK_PYTHON:-python3}} "$bin/find_spark_home.py")
fi
set -a
SPARK_HOME=${SPARK_HOME:-$(cd "$bin/.." && pwd)}
SPARK_CONF_DIR=${SPARK_CONF_DIR:-$SPARK_HOME/conf}
if [ -z "$SPARK_ENV_LOADED" ] && [ -f "$SPARK_CONF_DIR/spark-env.sh" ]; then
  SPARK_ENV_LOADED=1
  # Spark reads it again, and then shows what it prints.
  . "$SPARK_CONF_DIR/spark-env.sh" >/dev/null 2>&1
fi
java=${JAVA_HOME:+$JAVA_HOME/bin/}java
