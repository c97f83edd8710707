// Package launch converts a driver's submission to the Mesos task that runs it.
//
// Describe detects everything in a submission that could make a later launch
// fail, and returns a Description, which is plain data to be stored. If the
// submission cannot be launched, the *InvalidError names the property, the
// value and the reason. Spark accepts such submissions, and loses them or its
// whole dispatcher when an offer arrives. Requirements returns what the driver
// needs from an offer, and Carve takes it. Task builds the TaskInfo for the
// chosen placement. The package does no I/O, does not read the clock and keeps
// no state, so the same arguments yield the same result on every node.
//
// The shell scripts beside the code are parts of the command. They check for Spark and Java, download the plug-in,
// and supervise the driver. [DownloadHasFailed] recognizes a task whose download has failed.
//
// # The command
//
//	<executable> <options> <application file> <arguments>
//
// runs in the agent's shell. The first form that applies is used:
//
//	docker image   ./bin/spark-submit                     files in $MESOS_SANDBOX
//	executor URI   cd <base>*; <prefix> bin/spark-submit  files in ..
//	Spark home     <home>/./bin/spark-submit              files in .
//	none of these  spark-submit, from the agent's PATH    files in .
//
// The order of the options is fixed: name, master, cores, memory, class,
// executor memory, total executor cores, Python files, jars (first the Spark plug-in if the
// master requires it), files, archives, then every property as --conf, sorted by key. The dispatcher's
// `spark.mesos.dispatcher.driverDefault.*` are defaults for the submission's
// properties. If the master requires the plug-in, the command first downloads or writes it to the
// sandbox (see DispatcherConf.Bootstrap). With a grace period, a small shell script
// stays the driver's parent, and keeps a killed task alive until all of its processes have ended.
// In Docker without a grace period, another one passes signals on to the driver.
//
// The command keeps the Spark settings of its agent. It appends the framework id to the agent's SPARK_SUBMIT_OPTS,
// and --deploy-mode client and the id follow the master. Unless the submission lists jars, those in the agent's
// spark-defaults.conf follow the plug-in. The empty list of Python files that spark-submit sends is omitted.
// The command finds the agent's settings through BASH_ENV while spark-submit runs, so a wrapper runs only once.
// It also sets HOME to the user's home directory, if that variable is unset, and first checks that Spark and its Java exist.
//
// A very long submission gets a shortened command without these additions. Its task replaces SPARK_SUBMIT_OPTS, the
// plug-in replaces spark.jars, and the agent must not set the deploy mode to cluster.
//
// # Differences from Spark 3.5.1
//
// Apart from those additions, the task has the same bytes as in Spark, except for these:
//
//	what                        Spark 3.5.1                      here
//	--driver-memory             heap + overhead                  heap
//	task's mem                  heap + overhead twice            heap + overhead (once)
//	  example: heap 1 GiB       --driver-memory 1408M, mem 1792  1024M, 1408
//	--driver-cores              1.0: spark-submit 3.2+ refuses   1; omitted for fractions
//	--master                    scheme may be doubled            one mesos://
//	application file            never escaped                    escaped, $MESOS_SANDBOX still expands
//	Spark home, local: file     never escaped                    escaped, variables and ~/ still expand
//	--py-files in an image      $MESOS_SANDBOX escaped: lost     expands
//	empty argument              lost                             written as ""
//	quoted arguments            lose their quotes                unchanged
//	words that break out of     run as commands                  quoted (mesosutil.ShellWord)
//	  their quotes, newlines …
//	spark.jars                  dropped                          --jars
//	spark.files, spark.archives --conf                           --files, --archives; the driver runs beside them
//	encoded URI, URI with query fetched under the wrong name     fetched under its own name
//	{{NAME}}                    text                             a variable of the driver's environment
//	secrets as files            may be missing                   the command checks that they are there
//	image                       Spark in its working directory   or in its home; the sandbox may be read-only
//	archives from the cache     only unpacked                    copied if Spark opens them
//	zip in --py-files           may overwrite other files        overwrites nothing
//	library path prefix         $(…) and quotes pass             quoted
//	package base name           never escaped                    escaped
//	environment                 order of a hash map              driverEnv.* sorted, then the rest sorted
//	spark.driver.memoryOverhead plain number, else HTTP 500      number of MiB, or with a unit
//	secret properties           in the command line              in a file (below)
//	no Spark home, URI, image   not launched                     the agent's own spark-submit
//	kill policy                 none                             spark.mesos.dispatcher.driver.killGracePeriod
//	gpus, ports                 none                             spark.driver.resource.gpu.amount, spark.mesos.dispatcher.driver.{gpus,ports}
//	our own keys                –                                not passed to the driver
//
// Spark accepts the following, but they are refused here: cores that are not
// positive, less than one MiB of heap, malformed constraints, labels, secrets,
// volumes, port maps, parameters and `spark.mesos.*` values, unknown queues,
// and a command that is too large to start, as Mesos encodes it (MaxCommandLength).
//
// # Secrets
//
// Spark puts every property as --conf in the command line, which every user of
// an agent can read with ps. Here, properties whose key or value matches the
// redaction pattern (`spark.redaction.regex` of the dispatcher, by default
// Spark's pattern) are passed in the environment variable
// SPARK_DISPATCHER_PROPERTIES. The command appends them to a copy of the
// agent's own spark-defaults.conf, in a file with mode 0600 in the sandbox, and
// passes that to spark-submit with --properties-file.
//
// This has limits. Anyone who can read the sandbox through Mesos, or who runs
// as the driver's user, can still see the secrets, and with the Docker
// containerizer, ps shows all variables. Trailing spaces of such
// values are lost, as always in properties files. And the driver may print
// them. `spark.mesos.dispatcher.driver.hideSecrets=false` restores Spark's
// behaviour. Application arguments, the value of
// `spark.mesos.dispatcher.command` and the rest of the environment are not
// changed.
package launch
