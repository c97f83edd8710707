package node

import (
	"errors"
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// An operator can set a property for all drivers by giving it the prefix sparkconf.DriverDefaults. That does not work for
// every property, so this file tells the operator where it doesn't.

// defaultEffect is the effect that a property has if it is set as a driver default, that is, under the prefix
// sparkconf.DriverDefaults.
type defaultEffect int

const (
	defaultWorks     defaultEffect = iota // as if each submission had set it
	defaultSparkOnly                      // Spark and the executors get it, but the driver's task is built without it
	defaultIgnored                        // it has no effect
)

// effectOfDefault returns the effect of setting key as a driver default. Unless that is defaultWorks, advice tells the
// operator what to do instead.
func effectOfDefault(key string) (effect defaultEffect, advice string) {
	const perSubmission = "set it in each submission, or in the clients' spark-defaults.conf"
	switch key {
	case sparkconf.MaxRunTime.Name, sparkconf.MaxQueueTime.Name, sparkconf.KeepFor.Name, sparkconf.DriverMaxRetries.Name, sparkconf.Queue.Name:
		return defaultWorks, ""
	case sparkconf.AppName.Name, sparkconf.Supervise.Name, sparkconf.DriverCores.Name, sparkconf.DriverMemory.Name,
		sparkconf.DriverOverhead.Name, sparkconf.DriverOverheadFactor.Name:
		return defaultIgnored, perSubmission
	case sparkconf.Master.Name:
		return defaultIgnored, "set " + sparkconf.DriverMaster.Name + " on the nodes"
	case sparkconf.ExecutorURI.Name, sparkconf.ExecutorHome.Name, sparkconf.PyFiles.Name, sparkconf.DriverGPUAmount.Name:
		return defaultSparkOnly, perSubmission
	}
	// For the remaining properties, the effect follows from which components read them.
	k, known := sparkconf.FindKey(key)
	if !known || !k.Readers.Has(sparkconf.Submission) {
		return defaultWorks, ""
	}
	effect, advice = defaultIgnored, perSubmission
	if k.Readers.Has(sparkconf.Application) {
		effect = defaultSparkOnly
	}
	if k.Readers.Has(sparkconf.Dispatcher) {
		advice = "set " + key + " on the nodes, without the prefix"
	}
	return effect, advice
}

// warnAboutDriverDefaults logs each driver default that has no effect, or only a partial one. 0.9.0 accepts
// such defaults, so they don't keep a node from starting.
func (c *Config) warnAboutDriverDefaults() {
	for _, key := range slices.Sorted(maps.Keys(sparkconf.DriverDefaults.Get(c.Spark))) {
		name := sparkconf.DriverDefaults.Name + key
		switch effect, advice := effectOfDefault(key); effect {
		case defaultIgnored:
			c.Logger.Warn("this property has no effect as a driver default", "key", name, "advice", "remove it, and "+advice)
		case defaultSparkOnly:
			c.Logger.Warn("this default is passed to Spark, but does not affect how the driver itself is launched", "key", name, "advice", "for that, "+advice)
		case defaultWorks:
		}
	}
}

// checkDefaults returns the mistakes in the defaults for the queues, limits and executors of jobs.
func (c *Config) checkDefaults(conf launch.DispatcherConf) (errs []error) {
	invalid := dispatcher.InvalidLimits(conf.DriverDefaults)
	_, err := smallestExecutor(conf.DriverDefaults, false)
	if e, ok := errors.AsType[*launch.InvalidError](err); ok {
		invalid = append(invalid, &launch.InvalidError{Key: sparkconf.DriverDefaults.Name + e.Key, Value: e.Value, Reason: e.Reason})
	}
	for _, e := range invalid {
		errs = append(errs, e)
	}
	for _, key := range []string{sparkconf.DriverDefaults.Name + sparkconf.Queue.Name, sparkconf.AppQueue.Name} {
		queue := c.Spark.Text(key, "")
		if _, declared := conf.Priority(queue); !declared {
			errs = append(errs, &launch.InvalidError{Key: key, Value: queue,
				Reason: "this queue is not declared; correct the name, or set its priority with " + sparkconf.QueuePriorities.Name + queue})
		}
	}
	return errs
}
