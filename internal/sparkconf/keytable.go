package sparkconf

import "github.com/ha-dispatcher/ha-dispatcher/internal/commandset"

// This file declares the properties that start with MesosPrefix: those of Spark 3.5.1, and this project's extensions,
// whose Since is "ext". Each declaration calls the constructor for its type in typed.go, which also adds the key to
// the table that Check validates against. See Key for the meaning of the fields.
//
// A key's Doc is its documentation, and docs/reference/configuration.md is generated from it. After a change, run
// "go generate ./internal/sparkconf".

// The spark.mesos.* properties.
var (
	LocalResolutionMode = text(Key{Name: "spark.mesos.appJar.local.resolution.mode", Choices: []string{"host", "container"}, Default: "host", Since: "2.4.0", Readers: Submission,
		Doc: "where to find a local:// application jar: on the agent's host, from where the fetcher copies it into the sandbox, or inside the driver's container image"})

	RetryWaitMax = integer(Key{Name: "spark.mesos.cluster.retry.wait.max", Unit: "s", Default: "60", Min: atLeast(1), Max: 86_400, Since: "1.4.0", Readers: Dispatcher,
		Doc: "maximum delay before a supervised driver is restarted; the delay starts at one second and doubles with each retry"})

	Coarse = boolean(Key{Name: "spark.mesos.coarse", Default: "true", Since: "0.6.0", Readers: Application,
		Doc: "run in coarse-grained mode (true) or fine-grained mode (false)"})

	ShutdownTimeout = duration(Key{Name: "spark.mesos.coarse.shutdownTimeout", Unit: "ms", Default: "10s", Since: "2.0.0", Readers: Application,
		Doc: "how long a coarse-grained application waits for its executors to exit when it stops"})

	ExecutorConstraints = text(Key{Name: "spark.mesos.constraints", Since: "1.5.0", Readers: Application,
		Doc: "attributes that an agent must have to run executors: attribute:value,value;attribute:value"})

	Containerizer = text(Key{Name: "spark.mesos.containerizer", Choices: []string{"docker", "mesos"}, Default: "docker", Since: "2.1.0", Readers: Application | Submission,
		Doc: "containerizer for tasks with a Docker image"})

	AppFailoverTimeout = duration(Key{Name: "spark.mesos.dispatcher.app.failoverTimeout", Unit: "s", Default: "10m", Since: "ext", Readers: Dispatcher,
		Doc: "how long a driver can go without a heartbeat before the nodes stop its application, from 1s to 30d. Applications can set their own timeout, as the Spark plug-in does; see spark.mesos.driver.failoverTimeout"})

	MaxApps = integer(Key{Name: "spark.mesos.dispatcher.app.max", Default: "1000", Min: atLeast(1), Since: "ext", Readers: Dispatcher,
		Doc: "maximum number of active applications that get their executors from the nodes"})

	AppQueue = text(Key{Name: "spark.mesos.dispatcher.app.queue", Since: "ext", Readers: Dispatcher | Application,
		Doc: "queue whose limits and guarantee apply to an application in client mode. A value that is set on the nodes is the " +
			"default for new applications. If neither the nodes nor the application set this key, " +
			"the application belongs to no queue. In cluster mode, the driver's queue applies instead"})

	AppUsers = list(Key{Name: "spark.mesos.dispatcher.app.users", Since: "ext", Readers: Dispatcher,
		Doc: "users that the nodes may run executors as, in addition to the drivers' user; * allows any user"})

	AllowPlainRaft = boolean(Key{Name: "spark.mesos.dispatcher.allowPlainRaft", Default: "false", Since: "ext", Readers: Dispatcher,
		Doc: "lets 'serve' open its Raft port to other machines without TLS. " +
			"Anyone who can reach that port can then run any command on the cluster"})

	AwaitMigration = boolean(Key{Name: "spark.mesos.dispatcher.awaitMigration", Default: "false", Since: "ext", Readers: Dispatcher,
		Doc: "makes a new cluster wait for 'ha-dispatcher migrate' instead of registering its own framework"})

	// What jobs that have a Unix user may do in Docker.

	AllowedImages = list(Key{Name: "spark.mesos.dispatcher.docker.images", Since: "ext", Readers: Dispatcher,
		Doc: "if taskUser is set, the Docker images that jobs may run. Each entry is a prefix of image names that ends at a /, " +
			"such as registry.example.com/spark/"})

	AllowedParameters = list(Key{Name: "spark.mesos.dispatcher.docker.parameters", Since: "ext", Readers: Dispatcher,
		Doc: "if taskUser is set, the Docker parameters that jobs may use, such as shm-size. Any value is allowed"})

	AllowedVolumes = list(Key{Name: "spark.mesos.dispatcher.docker.volumes", Since: "ext", Readers: Dispatcher,
		Doc: "if taskUser is set, the exact host paths that jobs may mount in Docker. " +
			"End each path with :ro to allow only reading, or with :rw to allow writing too"})

	DockerUsers = family(Key{Name: "spark.mesos.dispatcher.docker.user.", Type: TypeText, Since: "ext", Readers: Dispatcher,
		Doc: "UID:GID that the Unix user named after the prefix has on the agents. " +
			"That user's Docker containers run with these ids. A user without this key cannot run Docker containers"})

	ClientCA = text(Key{Name: "spark.mesos.dispatcher.client.ca", Since: "ext", Readers: Application,
		Doc: "PEM file with the CA certificate that the Spark plug-in trusts; implies HTTPS. Defaults to $HA_DISPATCHER_CA"})

	ClientTokenFile = text(Key{Name: "spark.mesos.dispatcher.client.tokenFile", Since: "ext", Readers: Application,
		Doc: "file that contains the token that the Spark plug-in sends to the nodes. Defaults to $HA_DISPATCHER_TOKEN_FILE"})

	DriverCommand = text(Key{Name: "spark.mesos.dispatcher.command", Since: "ext", Readers: Submission,
		Doc: "shell command to run as the driver instead of spark-submit; the submission then needs no application resource, main class or Spark home"})

	DriverGPUs = integer(Key{Name: "spark.mesos.dispatcher.driver.gpus", Default: "0", Min: atLeast(0), Max: 1024, Since: "ext", Readers: Submission,
		Doc: "number of GPUs for the driver; defaults to spark.driver.resource.gpu.amount. Mesos offers GPUs to the dispatcher only if spark.mesos.gpus.max is above 0"})

	HideSecrets = boolean(Key{Name: "spark.mesos.dispatcher.driver.hideSecrets", Default: "true", Since: "ext", Readers: Submission | Dispatcher,
		Doc: "keeps properties that look like secrets out of the driver's command line"})

	KeepFor = duration(Key{Name: "spark.mesos.dispatcher.driver.keepFor", Unit: "s", Since: "ext", Readers: Submission,
		Doc: "how long to keep the driver's record after it ends; by default, spark.mesos.retainedDrivers decides"})

	KillGracePeriod = duration(Key{Name: "spark.mesos.dispatcher.driver.killGracePeriod", Unit: "s", Since: "ext", Readers: Submission | Dispatcher,
		Doc: "time between SIGTERM and SIGKILL when a driver is killed; defaults to Mesos' grace period"})

	MaxQueueTime = duration(Key{Name: "spark.mesos.dispatcher.driver.maxQueueTime", Unit: "s", Since: "ext", Readers: Submission,
		Doc: "kills the driver once it has been queued for this long"})

	MaxRunTime = duration(Key{Name: "spark.mesos.dispatcher.driver.maxRunTime", Unit: "s", Since: "ext", Readers: Submission,
		Doc: "kills the driver once an attempt has run for this long; it is not restarted, even if it is supervised"})

	DriverPorts = list(Key{Name: "spark.mesos.dispatcher.driver.ports", Since: "ext", Readers: Submission,
		Doc: "ports that an agent must offer to run the driver"})

	DriverDefaults = family(Key{Name: "spark.mesos.dispatcher.driverDefault.", Type: TypeText, Since: "2.1.0", Readers: Dispatcher,
		Doc: "default value of the property named after the prefix, for drivers that do not set it. " +
			"Defaults also work for the time limits, the retry limit and the queue. Some have no effect, " +
			"such as those for a driver's size, constraints or environment, and a node warns about these at startup"})

	DriverMaster = text(Key{Name: "spark.mesos.dispatcher.driverMaster", Since: "ext", Readers: Submission | Dispatcher,
		Doc: "--master for drivers, instead of the dispatcher's own Mesos master. With spark+mesos:// and no hosts, " +
			"drivers get their executors from this cluster's nodes, and do not need libmesos"})

	DispatcherFailoverTimeout = duration(Key{Name: "spark.mesos.dispatcher.failoverTimeout", Unit: "s", Default: "2147483647", Since: "ext", Readers: Dispatcher,
		Doc: "how long Mesos keeps drivers running while no dispatcher is connected; defaults to {default} s (68 years), as in Spark"})

	FairShares = boolean(Key{Name: "spark.mesos.dispatcher.fairShares", Default: "false", Since: "ext", Readers: Dispatcher,
		Doc: "divides the cluster among queues of equal priority according to their weights, " +
			"instead of serving the oldest job first. Within a queue, the user who holds the smallest share is served first"})

	HistoryServerURL = text(Key{Name: "spark.mesos.dispatcher.historyServer.url", Since: "2.1.0", Readers: Dispatcher | WebUI,
		Doc: "base URL of a Spark history server, for links to applications that have ended"})

	HoldAfter = duration(Key{Name: "spark.mesos.dispatcher.holdAfter", Unit: "s", Default: "30s", Since: "ext", Readers: Dispatcher,
		Doc: "how long a queued driver waits before resources are set aside for it (a claim), " +
			"so that smaller drivers cannot starve it; 0 disables these claims"})

	HoldCommandSet = integer(Key{Name: "spark.mesos.dispatcher.holdCommandSet", Min: atLeast(commandset.Oldest),
		Since: "ext", Readers: Dispatcher,
		Doc: "keeps the cluster at or below this command set (the version of its replicated commands), " +
			"so that you can roll back even after upgrading the last node. " +
			"Newer features stay off while any member has this setting. [The upgrade runbook](../runbooks.md#upgrade) gives the " +
			"value to use"})

	HoldFor = duration(Key{Name: "spark.mesos.dispatcher.holdFor", Unit: "s", Default: "60s", Since: "ext", Readers: Dispatcher,
		Doc: "how long at a time the leader holds an agent's offers for a waiting driver, so that other frameworks cannot take " +
			"them. Also, a job that claims resources on an agent waits at least this long for newer work there to end"})

	PreemptAfter = duration(Key{Name: "spark.mesos.dispatcher.preemptAfter", Unit: "s", Default: "30s", Since: "ext", Readers: Dispatcher,
		Doc: "how long a job that fits its queue's guarantee waits before executors are preempted for it"})

	PreemptGrace = duration(Key{Name: "spark.mesos.dispatcher.preemptGrace", Unit: "s", Default: "30s", Since: "ext", Readers: Dispatcher,
		Doc: "how long a preempted executor has to decommission before it is killed; at most 30s"})

	CountLaunched = boolean(Key{Name: "spark.mesos.dispatcher.maxDrivers.countLaunched", Default: "false", Since: "ext", Readers: Dispatcher,
		Doc: "applies spark.mesos.maxDrivers to launched drivers, as Spark does, instead of waiting ones. " +
			"The default of spark.mesos.maxDrivers is then 200, as in Spark"})

	ReserveForExecutors = boolean(Key{Name: "spark.mesos.dispatcher.reserveForExecutors", Default: "true", Since: "ext", Readers: Dispatcher,
		Doc: "launches a driver with a spark+mesos:// master only when there is also room for its first executor, so that drivers cannot fill the cluster and deadlock"})

	PluginURI = text(Key{Name: "spark.mesos.dispatcher.pluginUri", Since: "ext", Readers: Dispatcher,
		Doc: "URI from which agents fetch ha-dispatcher-spark.jar for drivers with a spark+mesos:// master; by default, they download it from any node"})

	Queue = text(Key{Name: "spark.mesos.dispatcher.queue", Default: "default", Since: "3.1.0", Readers: Submission,
		Doc: "queue to submit the driver to; applications in client mode use spark.mesos.dispatcher.app.queue instead"})

	QueuePriorities = family(Key{Name: "spark.mesos.dispatcher.queue.", Type: TypeDouble, Since: "3.1.0", Readers: Dispatcher,
		Doc: "declares the queue named after the prefix and sets its priority; higher priorities launch first. The queue named default has priority 0 and cannot be declared"})

	ReconcileInterval = duration(Key{Name: "spark.mesos.dispatcher.reconcileInterval", Unit: "s", Default: "15m", Since: "ext", Readers: Dispatcher,
		Doc: "how often to ask Mesos for the state of all drivers"})

	HistoryDays = integer(Key{Name: "spark.mesos.dispatcher.retainedDays", Default: "30", Min: atLeast(7), Max: 3650, Since: "ext",
		Readers: Dispatcher, Doc: "number of days for which the history keeps a job's outcome after its full record is deleted"})

	HistoryMiB = integer(Key{Name: "spark.mesos.dispatcher.retainedMiB", Unit: "MiB", Default: "144", Min: atLeast(16), Max: 65_536,
		Since: "ext", Readers: Dispatcher, Doc: "memory for the history of jobs: two thirds for their outcomes, " +
			"and one third for the full records of failed jobs"})

	RequestsKept = integer(Key{Name: "spark.mesos.dispatcher.requestsKept", Default: "65536", Min: atLeast(1), Max: 10_000_000, Since: "ext", Readers: Dispatcher,
		Doc: "how many requests to remember, so that a retry gets the original response; defaults to {default}. " +
			"Requests with and without an `Idempotency-Key` are counted separately. Requests with a key are kept for at least a " +
			"day, unless there are more than four times this many. A request that created a driver or application does not " +
			"count, and is remembered for as long as that driver or application is retained"})

	MaxRetries = integer(Key{Name: "spark.mesos.dispatcher.supervise.maxRetries", Default: "0", Min: atLeast(0), Max: 1_000_000, Since: "ext", Readers: Dispatcher,
		Doc: "maximum number of restarts of a supervised driver; 0 means no limit"})

	ResetRetriesAfter = duration(Key{Name: "spark.mesos.dispatcher.supervise.resetAfter", Unit: "s", Default: "0", Since: "ext", Readers: Dispatcher,
		Doc: "resets a driver's retry count and back-off once it has run for this long; 0 means never"})

	RetryOn = list(Key{Name: "spark.mesos.dispatcher.supervise.retryOn", Since: "ext", Readers: Dispatcher,
		Doc: "task states after which a supervised driver is restarted; by default, TASK_FAILED and the states of a lost task"})

	TaskUser = text(Key{Name: "spark.mesos.dispatcher.taskUser", Since: "ext", Readers: Dispatcher,
		Doc: "Unix user that drivers and executors run as. It must exist on all agents. If this key is set, the nodes refuse to " +
			"run jobs as root or as the nodes' own user. Containers may then use only what spark.mesos.dispatcher.docker.* " +
			"allows. A node that serves other users needs either this key or spark.mesos.dispatcher.runJobsAsNodeUser"})

	RunJobsAsNodeUser = boolean(Key{Name: "spark.mesos.dispatcher.runJobsAsNodeUser", Default: "false", Since: "ext", Readers: Dispatcher,
		Doc: "lets other users' jobs run as the nodes' own Unix user. " +
			"A job on a node's host can then read the operators' tokens, the keys and the data"})

	MetricsTokenFile = text(Key{Name: "spark.mesos.dispatcher.metricsTokenFile", Since: "ext", Readers: Dispatcher,
		Doc: "file of tokens that can only read /metrics, one NAME:TOKEN per line"})

	Unreachable = text(Key{Name: "spark.mesos.dispatcher.unreachable", Choices: []string{"relaunch", "wait"}, Default: "relaunch", Since: "ext", Readers: Dispatcher,
		Doc: "what to do with drivers whose agent is unreachable. With relaunch, supervised drivers start again elsewhere, and " +
			"the others become LOST. With wait, all drivers wait for the agent. Some drivers always wait, " +
			"such as those with a --run-name"})

	DispatcherWebUIURL = text(Key{Name: "spark.mesos.dispatcher.webui.url", Since: "2.0.0", Readers: Dispatcher,
		Doc: "web UI URL to advertise to Mesos, instead of the address on which the web UI is served"})

	DriverConstraints = text(Key{Name: "spark.mesos.driver.constraints", Since: "2.2.1", Readers: Submission,
		Doc: "attributes that an agent must have to run the driver: attribute:value,value;attribute:value"})

	DriverFailoverTimeout = double(Key{Name: "spark.mesos.driver.failoverTimeout", Unit: "s", Default: "0.0", Min: atLeast(0), Since: "2.3.0", Readers: Application,
		Doc: "how long an application's executors are kept while its driver is disconnected. " +
			"If this key is 0 or not set, spark.mesos.dispatcher.app.failoverTimeout applies. The Spark plug-in, however, " +
			"uses 2 minutes if the key is not set"})

	FrameworkID = text(Key{Name: "spark.mesos.driver.frameworkId", Since: "2.1.0", Readers: Application,
		Doc: "framework id that the application registers with; set by the dispatcher"})

	DriverLabels = text(Key{Name: "spark.mesos.driver.labels", Since: "2.3.0", Readers: Submission,
		Doc: "Mesos labels for the driver's task: key:value,key:value"})

	MesosDriverOverhead = integer(Key{Name: "spark.mesos.driver.memoryOverhead", Unit: "MiB", Min: atLeast(0), Since: "-", Readers: Submission,
		Doc: "memory for the driver's container on top of the heap; defaults to spark.driver.memoryOverhead. If neither is set, " +
			"the overhead is the heap size times spark.driver.memoryOverheadFactor, but at least 384 MiB"})

	DriverSecretEnvKeys = list(Key{Name: "spark.mesos.driver.secret.envkeys", Since: "2.3.0", Readers: Submission,
		Doc: "environment variables that receive the driver's secrets"})

	DriverSecretFilenames = list(Key{Name: "spark.mesos.driver.secret.filenames", Since: "2.3.0", Readers: Submission,
		Doc: "files that receive the driver's secrets"})

	DriverSecretNames = list(Key{Name: "spark.mesos.driver.secret.names", Since: "2.3.0", Readers: Submission,
		Doc: "names of the driver's secrets, to be looked up by Mesos' secret resolver"})

	DriverSecretValues = list(Key{Name: "spark.mesos.driver.secret.values", Since: "2.3.0", Readers: Submission,
		Doc: "values of the driver's secrets"})

	DriverMaxRetries = integer(Key{Name: "spark.mesos.driver.supervise.maxRetries", Default: "0", Min: atLeast(0), Max: 1_000_000, Since: "ext", Readers: Submission,
		Doc: "maximum number of restarts of this supervised driver; 0 means the dispatcher's limit"})

	DriverWebUIURL = text(Key{Name: "spark.mesos.driver.webui.url", Since: "2.0.0", Readers: Application,
		Doc: "URL of the application's web UI to advertise to Mesos"})

	DriverEnv = family(Key{Name: "spark.mesos.driverEnv.", Type: TypeText, Since: "2.1.0", Readers: Submission,
		Doc: "value of the driver's environment variable named after the prefix"})

	DockerForcePull = boolean(Key{Name: "spark.mesos.executor.docker.forcePullImage", Default: "false", Since: "2.1.0", Readers: Application | Submission,
		Doc: "pulls the image even if the agent already has it"})

	Checkpoint = boolean(Key{Name: "spark.mesos.executor.checkpoint", Default: "true", Since: "ext", Readers: Application,
		Doc: "keep executors running while their Mesos agent restarts; cannot be changed after the application first registers. " +
			"In fine-grained mode, the default is false, and only Go programs can turn it on"})

	DockerImage = text(Key{Name: "spark.mesos.executor.docker.image", Since: "1.4.0", Readers: Application | Submission,
		Doc: "Docker image for executors and drivers"})

	DockerParameters = list(Key{Name: "spark.mesos.executor.docker.parameters", Since: "2.2.0", Readers: Application | Submission,
		Doc: "additional options for docker run: key=value,key=value (Docker containerizer only)"})

	DockerPortMaps = list(Key{Name: "spark.mesos.executor.docker.portmaps", Since: "1.4.0", Readers: Application | Submission,
		Doc: "ports to publish: host:container[:tcp|:udp] (Docker containerizer only); requires spark.mesos.network.name, and agents that offer the host ports"})

	DockerVolumes = list(Key{Name: "spark.mesos.executor.docker.volumes", Since: "1.4.0", Readers: Application | Submission,
		Doc: "volumes to mount: [host_path:]container_path[:ro|:rw]; requires an image"})

	ExecutorHome = text(Key{Name: "spark.mesos.executor.home", Since: "1.1.1", Readers: Dispatcher | Application | Submission,
		Doc: "Spark's directory on the agents. A value that is set on the nodes applies only to executors, " +
			"and only if their application does not set its own"})

	MesosExecutorOverhead = integer(Key{Name: "spark.mesos.executor.memoryOverhead", Unit: "MiB", Min: atLeast(0), Since: "1.1.1", Readers: Application,
		Doc: "memory for an executor's container on top of the heap; defaults to the heap times " +
			"spark.executor.memoryOverheadFactor, but at least 384 MiB. If this key is not set, " +
			"the Spark plug-in prefers spark.executor.memoryOverhead to that default, and adds the off-heap and PySpark memory"})

	ExecutorSecretEnvKeys = list(Key{Name: "spark.mesos.executor.secret.envkeys", Since: "2.3.0", Readers: Application,
		Doc: "environment variables that receive the executors' secrets"})

	ExecutorSecretFilenames = list(Key{Name: "spark.mesos.executor.secret.filenames", Since: "2.3.0", Readers: Application,
		Doc: "files that receive the executors' secrets"})

	ExecutorSecretNames = list(Key{Name: "spark.mesos.executor.secret.names", Since: "2.3.0", Readers: Application,
		Doc: "names of the executors' secrets, to be looked up by Mesos' secret resolver"})

	ExecutorSecretValues = list(Key{Name: "spark.mesos.executor.secret.values", Since: "2.3.0", Readers: Application,
		Doc: "values of the executors' secrets"})

	ExtraCores = integer(Key{Name: "spark.mesos.extra.cores", Default: "0", Min: atLeast(0), Since: "0.6.0", Readers: Application,
		Doc: "extra cores that each coarse-grained executor advertises to Spark without taking them from Mesos"})

	FetcherCache = boolean(Key{Name: "spark.mesos.fetcherCache.enable", Default: "false", Since: "2.1.0", Readers: Application | Submission | Dispatcher,
		Doc: "lets agents cache fetched files for later tasks; fine-grained executors don't use the cache"})

	MaxGPUs = integer(Key{Name: "spark.mesos.gpus.max", Default: "0", Min: atLeast(0), Since: "2.1.0", Readers: Application | Dispatcher,
		Doc: "maximum number of GPUs for an application. If spark.executor.resource.gpu.amount is set, 0 means no limit. If it " +
			"is not set, executors take all the GPUs in an offer, up to this limit. " +
			"Mesos offers GPUs to the dispatcher only if the dispatcher's own value is above 0"})

	MaxDrivers = integer(Key{Name: "spark.mesos.maxDrivers", Default: "10000", Min: atLeast(1), Max: 10_000_000,
		Since: "1.4.0", Readers: Dispatcher,
		Doc: "maximum number of drivers that wait for agents; further submissions are rejected. " +
			"Drivers that wait because of a limit are counted separately for each queue and user. " +
			"The maximum also applies separately to each queue that has a guarantee, and to every queue if fair shares are on. " +
			"Spark counts launched drivers instead; see spark.mesos.dispatcher.maxDrivers.countLaunched"})

	MesosExecutorCores = double(Key{Name: "spark.mesos.mesosExecutor.cores", Default: "1.0", Min: atLeast(0), Since: "1.4.0", Readers: Application,
		Doc: "cores that a fine-grained executor holds in addition to those of its tasks"})

	NetworkLabels = text(Key{Name: "spark.mesos.network.labels", Since: "2.3.0", Readers: Application | Submission,
		Doc: "labels for the network plugin: key:value,key:value; requires spark.mesos.network.name"})

	NetworkName = text(Key{Name: "spark.mesos.network.name", Since: "2.1.0", Readers: Application | Submission,
		Doc: "named network that tasks join: a CNI network, or a Docker network with the Docker containerizer"})

	Principal = text(Key{Name: "spark.mesos.principal", Since: "1.5.0", Readers: Dispatcher | Application,
		Doc: "principal that the framework uses to authenticate with Mesos"})

	PrincipalFile = text(Key{Name: "spark.mesos.principal.file", Since: "2.4.0", Readers: Dispatcher | Application,
		Doc: "file that contains the principal"})

	ProxyBaseURL = text(Key{Name: "spark.mesos.proxy.baseURL", Since: "2.3.0", Readers: WebUI | Application,
		Doc: "base URL of the Mesos web UI, for links to sandboxes"})

	RejectOffer = duration(Key{Name: "spark.mesos.rejectOfferDuration", Unit: "s", Default: "120s", Since: "2.2.0", Readers: Dispatcher | Application,
		Doc: "how long Mesos waits before it offers declined resources to the dispatcher again. For an application, it " +
			"mainly provides the default of the next two keys"})

	RejectOfferAtMaxCores = duration(Key{Name: "spark.mesos.rejectOfferDurationForReachedMaxCores", Unit: "s", Since: "2.0.0", Readers: Application,
		Doc: "overrides spark.mesos.rejectOfferDuration for offers declined because the application has reached spark.cores.max"})

	RejectOfferUnmetConstraints = duration(Key{Name: "spark.mesos.rejectOfferDurationForUnmetConstraints", Unit: "s", Since: "1.6.0", Readers: Application,
		Doc: "overrides spark.mesos.rejectOfferDuration for offers declined because the agent does not meet the constraints"})

	RetainedDrivers = integer(Key{Name: "spark.mesos.retainedDrivers", Default: "200", Min: atLeast(0), Max: 10_000_000, Since: "1.4.0", Readers: Dispatcher,
		Doc: "number of finished drivers to keep; recent failures, runs of schedules and drivers with " +
			"spark.mesos.dispatcher.driver.keepFor are kept separately"})

	Role = text(Key{Name: "spark.mesos.role", Default: "*", Since: "1.5.0", Readers: Dispatcher | Application,
		Doc: "Mesos role of the framework; an application that gets its executors from the nodes has the nodes' role by default"})

	MesosSecret = text(Key{Name: "spark.mesos.secret", Since: "1.5.0", Readers: Dispatcher | Application,
		Doc: "secret that the framework uses to authenticate with Mesos"})

	MesosSecretFile = text(Key{Name: "spark.mesos.secret.file", Since: "2.4.0", Readers: Dispatcher | Application,
		Doc: "file that contains the secret"})

	TaskLabels = text(Key{Name: "spark.mesos.task.labels", Since: "2.2.0", Readers: Application,
		Doc: "Mesos labels for an application's tasks, which are its executors in coarse-grained mode and its Spark tasks in fine-grained mode: key:value,key:value"})

	UploadMaxFileSize = memory(Key{Name: "spark.mesos.dispatcher.upload.maxFileSize", Unit: "m", Default: "1g", Since: "ext", Readers: Dispatcher,
		Doc: "maximum size of an uploaded file; 0 refuses all uploads"})

	UploadMaxPerUser = memory(Key{Name: "spark.mesos.dispatcher.upload.maxPerUser", Unit: "m", Default: "20g", Since: "ext", Readers: Dispatcher,
		Doc: "maximum total size of one user's uploaded files"})

	UploadMaxTotal = memory(Key{Name: "spark.mesos.dispatcher.upload.maxTotal", Unit: "m", Default: "100g", Since: "ext", Readers: Dispatcher,
		Doc: "maximum total size of all users' uploaded files"})

	UploadMinFreeDisk = memory(Key{Name: "spark.mesos.dispatcher.upload.minFreeDisk", Unit: "m", Default: "2g", Since: "ext", Readers: Dispatcher,
		Doc: "disk space that uploads must leave free for the Raft log and its snapshots"})

	URIs = list(Key{Name: "spark.mesos.uris", Since: "1.5.0", Readers: Dispatcher | Submission | Application,
		Doc: "files that agents fetch into the sandboxes of drivers and executors"})
)
