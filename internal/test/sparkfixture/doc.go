// Package sparkfixture provides a real Apache Spark, downloaded once into a
// cache, and an application to run on it.
//
// Spark comes from PyPI: the source archive of pyspark contains bin/, jars/ (for
// 3.5.1, including the Mesos module) and the Python libraries, but no examples. So the application
// is compiled from src/hadispatcher/SparkPi.java against these jars. [Find]
// needs Python 3 with pip, PyPI, tar and a JDK that the version of Spark runs on; if something is
// missing, the fixture.UnavailableError names it. The first call downloads 317
// MB (434 MB for Spark 4) and keeps about as much.
//
// [StartDispatcher] runs Spark's own dispatcher, and also needs what package realmesos needs.
//
// For shell scripts, the command in cmd/sparkfixture prints the paths as JSON.
package sparkfixture
