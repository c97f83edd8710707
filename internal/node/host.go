package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

// This file configures the host of client-mode applications (package apphost), which a node runs if
// Config.Backends is set.

// newHost creates the host of client-mode applications. queues has the priorities of the declared queues.
func (n *Node) newHost(clock func() time.Time, queues map[string]float64) (*apphost.Host, error) {
	c := &n.cfg
	failoverTimeout, maxApps, err := c.appLimits()
	if err != nil {
		return nil, err
	}
	executor, err := sparkplugin.TaskExecutor()
	if err != nil {
		return nil, err
	}
	shuffleTLS, err := registrar.TLSFromProperties(c.Spark.Map(), c.Logger)
	if err != nil {
		return nil, err
	}
	home, _ := c.env("SPARK_HOME")
	hostCfg := apphost.Config{
		State: n.state, Log: n.store, Clock: clock, LogTime: n.logTime, Queues: queues, NewMesos: n.appMesos,
		User: c.User, Users: sparkconf.AppUsers.Get(c.Spark), Role: sparkconf.Role.Raw(c.Spark),
		SparkHome: sparkconf.ExecutorHome.GetOr(c.Spark, home), HistoryServerURL: sparkconf.HistoryServerURL.Get(c.Spark),
		FailoverTimeout: failoverTimeout, MaxApplications: int(maxApps),
		DefaultQueue: sparkconf.AppQueue.Get(c.Spark), TaskUser: sparkconf.TaskUser.Get(c.Spark), Docker: c.Spark.Map(),
		Shuffle: func(properties map[string]string) (backend.ShuffleRegistrar, error) {
			r, err := registrar.FromProperties(properties)
			if err != nil {
				return nil, err
			}
			return r.WithTLS(shuffleTLS), nil
		},
		TaskExecutor: executor, Nodes: n.service.NodeURLs, Claims: n.leader.Claims(), Redaction: n.service.Redaction(),
		Logger: c.Logger.With("part", "host"), Registerer: c.Registry,
	}
	if c.TuneHost != nil {
		c.TuneHost(&hostCfg)
	}
	hostCfg.Tune = n.withExecutorFiles(hostCfg.Tune)
	return apphost.New(hostCfg)
}

// smallestExecutor implements dispatcher.Config.SmallestExecutor: it returns the minimum that a driver's application needs
// on one agent in order to run a task.
func smallestExecutor(properties map[string]string, usesPlugin bool) (launch.Requirements, error) {
	s, err := backend.ParseExecutor(properties)
	if invalid, ok := errors.AsType[*backend.InvalidError](err); ok {
		return launch.Requirements{}, (*launch.InvalidError)(invalid)
	}
	r := launch.Requirements{
		CPUs: float64(s.MinCores), MemMiB: float64(s.MemoryMiB), GPUs: float64(s.ExecutorGPUs), Ports: s.Ports,
		Constraints: s.Constraints,
	}
	if s.TaskCPUs > 0 { // fine-grained mode
		r.CPUs = s.AgentExecutorCores + float64(s.TaskCPUs)
	}
	if conf := sparkconf.View(properties); usesPlugin && !sparkconf.MesosExecutorOverhead.IsSet(conf) {
		r.MemMiB, err = memoryWithPlugin(conf, s)
	}
	return r, err
}

// memoryWithPlugin returns the MiB of an executor whose overhead the plug-in computes, as Profiles.besideHeap does there.
func memoryWithPlugin(conf sparkconf.Conf, s *backend.Settings) (float64, error) {
	mib, extras := s.MemoryMiB, []*sparkconf.Property[int64]{sparkconf.ExecutorOverhead, sparkconf.PySparkMemory}
	if sparkconf.ExecutorOverhead.IsSet(conf) {
		mib = s.HeapMiB
	}
	if offHeap, _ := sparkconf.OffHeap.Get(conf); offHeap {
		extras = append(extras, sparkconf.OffHeapSize)
	}
	for _, key := range extras {
		size, err := key.GetOr(conf, 0)
		if err != nil {
			return 0, &launch.InvalidError{Key: key.Name, Value: key.Raw(conf), Reason: "expected " + key.Allowed()}
		}
		mib += sparkconf.MiB(size)
	}
	return float64(mib), nil
}

// appLimits returns how long an application's driver may be silent, and how many applications may be active.
func (c *Config) appLimits() (failoverTimeout time.Duration, maxApps int64, err error) {
	failoverTimeout, err = sparkconf.AppFailoverTimeout.Get(c.Spark)
	maxApps, maxAppsErr := sparkconf.MaxApps.Get(c.Spark)
	if err == nil && (failoverTimeout < apphost.MinFailoverTimeout || failoverTimeout > apphost.MaxFailoverTimeout) {
		err = fmt.Errorf("%s must be between %v and %v", sparkconf.AppFailoverTimeout.Name, apphost.MinFailoverTimeout,
			apphost.MaxFailoverTimeout)
	}
	return failoverTimeout, maxApps, errors.Join(console.BlameSettings(err, sparkconf.AppFailoverTimeout.Name), maxAppsErr)
}
