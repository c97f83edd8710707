package launch

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
)

// Properties of a submission or a dispatcher that this package uses.
const (
	KeyAppName         = "spark.app.name"
	KeyQueue           = "spark.mesos.dispatcher.queue"
	KeyConstraints     = "spark.mesos.driver.constraints"
	KeyLabels          = "spark.mesos.driver.labels"
	KeyCommand         = "spark.mesos.dispatcher.command"
	KeyDriverMaster    = "spark.mesos.dispatcher.driverMaster"
	KeyKillGracePeriod = "spark.mesos.dispatcher.driver.killGracePeriod"
	KeyHideSecrets     = "spark.mesos.dispatcher.driver.hideSecrets"
	KeyDriverGPUs      = "spark.mesos.dispatcher.driver.gpus"
	KeyDriverPorts     = "spark.mesos.dispatcher.driver.ports"
)

// DefaultQueue is the queue of submissions that do not name one; its priority is 0.
const DefaultQueue = "default"

const (
	mesosScheme         = "mesos://"
	executorURIVariable = "SPARK_EXECUTOR_URI" // the client's alternative to spark.executor.uri
)

// DispatcherConf is the part of a dispatcher's configuration that applies to
// every driver. ParseDispatcherConf creates it; it is not modified afterwards.
type DispatcherConf struct {
	// Master is the Mesos master that drivers register with, without
	// "mesos://": host:port or zk://… They get it without its password.
	Master string
	// DriverMaster, if not empty, replaces the whole --master value of drivers.
	// PluginScheme without hosts means Placement.Nodes.
	DriverMaster string
	// PluginURI is where agents fetch the plug-in for masters with PluginScheme. If it is empty, tasks contain
	// Bootstrap or Plugin instead.
	PluginURI string
	// Plugin is the jar file of the plug-in, which may be compressed with gzip. Without it, or if a submission leaves
	// no space for it in its task, agents fetch the plug-in from one of Placement.Nodes.
	Plugin []byte
	// Bootstrap is the result of sparkplugin.Bootstrap. With Placement.PluginHashes, a task contains
	// it instead of Plugin, and downloads the plug-in from any of Placement.Nodes.
	Bootstrap []byte
	// SparkHome is Spark's directory on the agents, for submissions that do not
	// specify it; may be empty.
	SparkHome string
	// ExtraLibraryPath precedes the drivers' library path.
	ExtraLibraryPath string
	// URIs are fetched for every driver.
	URIs []string
	// FetcherCache makes agents use the cache of Mesos' fetcher, unless the submission says otherwise.
	FetcherCache bool
	// DriverDefaults are defaults for every submission's properties.
	DriverDefaults map[string]string
	// Queues maps each declared queue to its priority.
	Queues map[string]float64
	// KillGracePeriod is how long a killed driver has between SIGTERM and SIGKILL, unless the submission sets its own.
	// 0 means Mesos' default.
	KillGracePeriod time.Duration
	// HideSecrets keeps secrets out of the command lines of drivers, unless the submission
	// sets KeyHideSecrets. In a struct literal, false counts as not set, and secrets are
	// hidden; only a result of ParseDispatcherConf can turn it off.
	HideSecrets bool
	// GPUs reports whether the dispatcher's framework accepts offers with GPUs.
	GPUs bool
	// Redaction matches secret properties. nil means the default of spark.redaction.regex;
	// an empty pattern only hides credentials in URLs.
	Redaction *regexp.Regexp
	// TaskUser is the Unix user of drivers; empty means the user that Mesos has for the framework. If it is set, drivers
	// cannot have secret files, and can use images only with Docker and as far as spark.mesos.dispatcher.docker.* allows.
	TaskUser string

	docker taskuser.DockerRules
	parsed bool // set by ParseDispatcherConf, in which case a false HideSecrets is deliberate
}

// withDefaults turns on the protections for secrets that a struct literal has left out.
func (d DispatcherConf) withDefaults() DispatcherConf {
	d.HideSecrets = d.HideSecrets || !d.parsed
	d.Redaction = cmp.Or(d.Redaction, redact.DefaultPattern)
	return d
}

// ParseDispatcherConf parses a dispatcher's configuration. sparkHomeEnv is
// SPARK_HOME from the dispatcher's environment, the last fallback for
// `spark.home`. `spark.master` is required. The error is an *InvalidError.
func ParseDispatcherConf(conf sparkconf.Conf, sparkHomeEnv string) (DispatcherConf, error) {
	d := DispatcherConf{
		Master:           trimSchemes(sparkconf.Master.Get(conf)),
		DriverMaster:     sparkconf.DriverMaster.Get(conf),
		PluginURI:        sparkconf.PluginURI.Get(conf),
		SparkHome:        sparkconf.Home.GetOr(conf, sparkHomeEnv),
		ExtraLibraryPath: sparkconf.ExecutorLibraryPath.Get(conf),
		URIs:             sparkconf.URIs.Get(conf),
		DriverDefaults:   sparkconf.DriverDefaults.Get(conf),
		TaskUser:         sparkconf.TaskUser.Get(conf),
		Queues:           make(map[string]float64),
	}
	if d.Master == "" {
		return d, &InvalidError{Key: sparkconf.Master.Name,
			Reason: "the Mesos master is missing; expected mesos://host:port or mesos://zk://…"}
	}
	var err error
	if d.FetcherCache, err = sparkconf.FetcherCache.Get(conf); err != nil {
		return d, asInvalid(err, sparkconf.FetcherCache.Name)
	}
	if d.HideSecrets, err = sparkconf.HideSecrets.Get(conf); err != nil {
		return d, asInvalid(err, KeyHideSecrets)
	}
	d.parsed = true
	gpus, err := sparkconf.MaxGPUs.Get(conf)
	if err != nil {
		return d, asInvalid(err, sparkconf.MaxGPUs.Name)
	}
	d.GPUs = gpus > 0
	if d.KillGracePeriod, err = sparkconf.KillGracePeriod.Get(conf); err != nil {
		return d, asInvalid(err, KeyKillGracePeriod)
	}
	if d.Redaction, err = sparkconf.Redaction(conf); err != nil {
		return d, asInvalid(err, sparkconf.RedactionKey)
	}
	if d.docker, err = taskuser.ParseDockerRules(conf); err != nil {
		return d, asInvalid(err, "")
	}
	return d, d.parseQueues(conf)
}

// parseQueues fills d.Queues from the properties that declare a queue by giving it a priority.
func (d *DispatcherConf) parseQueues(conf sparkconf.Conf) error {
	for key := range conf.All() {
		name, ok := strings.CutPrefix(key, sparkconf.QueuePriorities.Name)
		if !ok {
			continue
		}
		priority, err := conf.Double(key, 0)
		if err != nil {
			return asInvalid(err, key)
		}
		switch name {
		case "":
			return &InvalidError{Key: key, Reason: "the queue's name is missing"}
		case DefaultQueue:
			return &InvalidError{Key: key, Reason: "the queue \"default\" has priority 0 and cannot be declared; choose another name"}
		}
		d.Queues[name] = priority
	}
	return nil
}

// Priority returns the priority of a queue, higher first, and whether the queue
// exists. An empty name means DefaultQueue.
func (d DispatcherConf) Priority(queue string) (float64, bool) {
	if queue == "" || queue == DefaultQueue {
		return 0, true
	}
	p, ok := d.Queues[queue]
	return p, ok
}

// trimSchemes removes every leading "mesos://", which may be doubled.
func trimSchemes(master string) string {
	for strings.HasPrefix(master, mesosScheme) {
		master = strings.TrimPrefix(master, mesosScheme)
	}
	return master
}
