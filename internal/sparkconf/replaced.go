package sparkconf

import "strings"

// Users bring configurations from older releases of Spark, from Spark's own dispatcher, and from YARN and Kubernetes.
// Some of their properties would be silently ignored here. The tables in this file let Check warn about them, and say
// what to use instead.

// Replacement explains what to use instead of a property, with any prefix, that
// has no effect or a different one.
type Replacement struct {
	// Key is the full key or, if it ends with a dot, the prefix of a family.
	Key     string
	Readers Readers // who warns about it
	Instead string  // what to do instead
}

// Replacements returns a copy of the table of replaced properties.
func Replacements() []Replacement { return append([]Replacement(nil), replacedTable...) }

// FindReplacement returns the replacement for the property name, if there is one. An exact key takes precedence over a
// family.
func FindReplacement(name string) (Replacement, bool) {
	if r, ok := exactReplacements[name]; ok {
		return r, true
	}
	for _, r := range prefixReplacements {
		if strings.HasPrefix(name, r.Key) && !sparkAliases[name] {
			return r, true
		}
	}
	return Replacement{}, false
}

// exactReplacements and prefixReplacements index replacedTable: the single keys by name, and the families in order.
var exactReplacements, prefixReplacements = splitTable(replacedTable, func(r Replacement) string { return r.Key })

// driverReaders are the readers that see the properties of a driver.
const driverReaders = Submission | Application

// replacedTable contains keys that were renamed between Spark 2.2 and 3.5, keys
// that are often misspelt because the documentation did so, and keys of Spark's
// dispatcher that have no effect here.
var replacedTable = append([]Replacement{
	{"spark.acls.enable", WebUI,
		"the web UI does not use Spark's ACLs; use --auth-tokens and --allow-from instead"},
	{"spark.deploy.recoveryMode", Dispatcher,
		"the nodes always replicate their state themselves; remove this property"},
	{"spark.deploy.zookeeper.", Dispatcher,
		"the nodes replicate their state themselves; remove this property. To take over the drivers of an existing dispatcher, use 'ha-dispatcher migrate --from-zookeeper'"},
	{"spark.executor.port", driverReaders,
		"Spark removed it after 2.2; use spark.blockManager.port"},
	{"spark.mesos.dispatcher.driverProperty.", Dispatcher,
		"Spark's documentation is wrong; the prefix is spark.mesos.dispatcher.driverDefault."},
	{"spark.networy.crypto.keyFactoryIterations", driverReaders,
		"the correct key is spark.network.crypto.keyFactoryIterations"},
	{"spark.port.maxRetries", Dispatcher,
		"a node does not try other ports, because its peers and clients would not find it"},
	{"spark.shuffle.service.index.cache.entries", driverReaders,
		"use spark.shuffle.service.index.cache.size, in bytes, since Spark 2.3"},
	{"spark.ssl.mesos.", WebUI,
		"Java key stores are not supported; use PEM files with --webui-cert and --webui-key"},
	{"spark.storage.blockManagerSlaveTimeoutMs", driverReaders,
		"use spark.storage.blockManagerHeartbeatTimeoutMs since Spark 3.0"},
	{"spark.ui.filters", WebUI,
		"servlet filters are Java classes; use a proxy, --auth-tokens or --allow-from"},
	{"spark.yarn.driver.memoryOverhead", driverReaders,
		"use spark.driver.memoryOverhead since Spark 2.3"},
	{"spark.yarn.executor.memoryOverhead", driverReaders,
		"use spark.executor.memoryOverhead, or spark.mesos.executor.memoryOverhead on Mesos in MiB"},
}, otherManagers...)

// sparkAliases are old names that Spark still reads with any cluster manager.
var sparkAliases = map[string]bool{
	"spark.yarn.keytab": true, "spark.yarn.principal": true, "spark.yarn.kerberos.relogin.period": true,
	"spark.yarn.access.hadoopFileSystems": true, "spark.yarn.access.namenodes": true,
}

// otherManagers has the properties of YARN and Kubernetes. FindReplacement uses the first family that matches, so the
// widest families come last.
var otherManagers = []Replacement{
	{"spark.yarn.appMasterEnv.", Submission, "use spark.mesos.driverEnv.NAME, or --env"},
	{"spark.yarn.dist.files", Submission, "use --files (spark.files)"},
	{"spark.yarn.dist.archives", Submission, "use --archives (spark.archives)"},
	{"spark.yarn.dist.jars", Submission, "use --jars (spark.jars)"},
	{"spark.yarn.dist.pyFiles", Submission, "use --py-files (spark.submit.pyFiles)"},
	{"spark.yarn.archive", Submission, "use spark.executor.uri for a Spark package, or spark.mesos.executor.home"},
	{"spark.yarn.jars", Submission, "use spark.executor.uri for a Spark package, or spark.mesos.executor.home"},
	{"spark.yarn.queue", Submission, "use --queue (spark.mesos.dispatcher.queue)"},
	{"spark.yarn.priority", Submission, "use --queue, with a queue that has a priority"},
	{"spark.yarn.maxAppAttempts", Submission,
		"if it is 1, remove it; otherwise use --supervise, and set spark.mesos.driver.supervise.maxRetries to one less"},
	{"spark.yarn.tags", Submission, "use spark.mesos.driver.labels=KEY:VALUE,KEY:VALUE"},
	{"spark.yarn.submit.waitAppCompletion", Submission, "use 'ha-dispatcher submit --wait'"},
	{"spark.yarn.am.nodeLabelExpression", Submission, "use spark.mesos.driver.constraints"},
	{"spark.yarn.executor.nodeLabelExpression", Submission, "use spark.mesos.constraints"},
	{"spark.yarn.am.", Submission, "there is no application master; use the driver's properties, such as spark.driver.memory"},
	{"spark.yarn.user.classpath.first", Submission, "use spark.driver.userClassPathFirst and spark.executor.userClassPathFirst"},
	{"spark.executorEnv.YARN_CONTAINER_RUNTIME_DOCKER_IMAGE", Submission, "use spark.mesos.executor.docker.image"},
	{"spark.executorEnv.YARN_CONTAINER_RUNTIME_DOCKER_MOUNTS", Submission, "use spark.mesos.executor.docker.volumes"},
	{"spark.yarn.appMasterEnv.YARN_CONTAINER_RUNTIME_DOCKER_IMAGE", Submission, "use spark.mesos.executor.docker.image"},
	{"spark.yarn.appMasterEnv.YARN_CONTAINER_RUNTIME_DOCKER_MOUNTS", Submission, "use spark.mesos.executor.docker.volumes"},
	{"spark.yarn.appMasterEnv.PYSPARK_PYTHON", Submission, "use spark.pyspark.python"},
	{"spark.yarn.appMasterEnv.PYSPARK_DRIVER_PYTHON", Submission, "use spark.pyspark.driver.python"},
	{"spark.yarn.appMasterEnv.YARN_CONTAINER_RUNTIME_TYPE", Submission, "it is meant for YARN; remove it"},
	{"spark.yarn.", Submission, "it is meant for YARN; remove it"},

	{"spark.kubernetes.container.image", Submission, "use spark.mesos.executor.docker.image, which also applies to the driver"},
	{"spark.kubernetes.driver.container.image", Submission, "use spark.mesos.executor.docker.image, which also applies to the driver"},
	{"spark.kubernetes.executor.container.image", Submission, "use spark.mesos.executor.docker.image"},
	{"spark.kubernetes.container.image.pullPolicy", Submission, "use spark.mesos.executor.docker.forcePullImage"},
	{"spark.kubernetes.driverEnv.", Submission, "use spark.mesos.driverEnv.NAME, or --env"},
	{"spark.kubernetes.executorEnv.", Submission, "use spark.executorEnv.NAME"},
	{"spark.kubernetes.namespace", Submission, "use --queue (spark.mesos.dispatcher.queue)"},
	{"spark.kubernetes.file.upload.path", Submission, "use 'ha-dispatcher submit --upload'"},
	{"spark.kubernetes.submission.waitAppCompletion", Submission, "use 'ha-dispatcher submit --wait'"},
	{"spark.kubernetes.driver.request.cores", Submission, "use spark.driver.cores, which may be a fraction"},
	{"spark.kubernetes.executor.request.cores", Submission, "use spark.executor.cores"},
	{"spark.kubernetes.memoryOverheadFactor", Submission, "use spark.driver.memoryOverheadFactor and spark.executor.memoryOverheadFactor"},
	{"spark.kubernetes.driver.label.", Submission, "use spark.mesos.driver.labels=KEY:VALUE,KEY:VALUE"},
	{"spark.kubernetes.executor.label.", Submission, "use spark.mesos.task.labels"},
	{"spark.kubernetes.node.selector.", Submission, "use spark.mesos.constraints and spark.mesos.driver.constraints"},
	{"spark.kubernetes.driver.node.selector.", Submission, "use spark.mesos.driver.constraints"},
	{"spark.kubernetes.executor.node.selector.", Submission, "use spark.mesos.constraints"},
	{"spark.kubernetes.driver.volumes.", Submission, "use spark.mesos.executor.docker.volumes, which also applies to the driver"},
	{"spark.kubernetes.executor.volumes.", Submission, "use spark.mesos.executor.docker.volumes"},
	{"spark.kubernetes.driver.secrets.", Submission, "use spark.mesos.driver.secret.names, with .envkeys or .filenames"},
	{"spark.kubernetes.executor.secrets.", Submission, "use spark.mesos.executor.secret.names, with .envkeys or .filenames"},
	{"spark.kubernetes.driver.secretKeyRef.", Submission, "use spark.mesos.driver.secret.names and .envkeys"},
	{"spark.kubernetes.executor.secretKeyRef.", Submission, "use spark.mesos.executor.secret.names and .envkeys"},
	{"spark.kubernetes.", Submission, "it is meant for Kubernetes; remove it"},
}
