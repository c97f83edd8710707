# The options of the driver are not known yet, and with some, Java would refuse to write an archive. So a small
# job in the background writes it.
cat > "$dir/job.py" <<'END'
from pyspark.sql import SparkSession
session = SparkSession.builder.getOrCreate()
session.sparkContext.parallelize([1], 1).count()
session.range(1).groupBy("id").count().collect()
END
# It runs without the plug-in, so that executors can use the archive, too, and contacts none of the user's servers.
(
  exec </dev/null >/dev/null 2>&1
  unset BASH_ENV HADOOP_CONF_DIR YARN_CONF_DIR DEPLOY_MODE SPARK_CONNECT_MODE
  export SPARK_LAUNCHER_OPTS="$write" SPARK_SUBMIT_OPTS="-XX:ArchiveClassesAtExit=$file" SPARK_LOCAL_IP=127.0.0.1
  cd "$dir" && exec nohup nice -n 5 "$home/bin/spark-submit" \
    --master 'local[1]' --conf spark.sql.shuffle.partitions=1 --conf "spark.pyspark.driver.python=${PYSPARK_PYTHON:-python3}" job.py
) &
