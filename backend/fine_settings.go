package backend

import (
	"fmt"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file has the settings that only fine-grained mode has, and the sizes of tasks that follow from them.

// readFine reads the properties that only fine-grained mode has, and overrides the settings that differ in this mode.
func (r *settingsReader) readFine(s *Settings) {
	if _, valid := taskCPUs(r.Conf); !valid {
		r.reject(sparkconf.TaskCPUs.Name, fmt.Sprintf("must be a number from %g to %d", minCPUs, math.MaxInt32))
	}
	s.TaskCPUs = int64(math.Ceil(s.taskCPUs))
	s.minOfferCPUs = float64(s.TaskCPUs)
	s.defaultParallelism = r.Int(sparkconf.DefaultParallelism)
	s.AgentExecutorCores = r.Double(sparkconf.MesosExecutorCores)
	if s.AgentExecutorCores < 0 || s.AgentExecutorCores > math.MaxInt32 {
		r.reject(sparkconf.MesosExecutorCores.Name, fmt.Sprintf("must be a number from 0 to %d", math.MaxInt32))
	}
	s.Ports = spark.WithHostPorts(nil, s.container) // as in Spark, the block manager's port need not be offered
	s.shutdownTimeout = 0                           // no executor has anything to clean up
	conf := r.Conf.Map()
	if conf[sparkconf.AppName.Name] == "" {
		conf[sparkconf.AppName.Name] = s.AppName
	}
	if len(s.context.TaskExecutor) == 0 {
		if master, found := conf[sparkconf.Master.Name]; found { // Mesos shows the data to whoever may view the executor
			conf[sparkconf.Master.Name] = redact.ZooKeeperLogin.ReplaceAllString(master, "zk://")
		}
		s.executorData = encodeJavaPairs(conf)
	}
}

// allowFractionalOffers lets the scheduler see offers of less than one core, unless its tasks need more than one by
// default.
func (s *Settings) allowFractionalOffers() {
	if s.TaskCPUs == 1 {
		s.minOfferCPUs = minCPUs
	}
}

// The values of the argument newExecutor of taskSize and sizeOf.
const (
	withNewExecutor = true
	tasksOnly       = false
)

// taskSize returns the minimum that the scheduler must be offered for a task, including a new executor if newExecutor
// is true.
func (s *Settings) taskSize(newExecutor bool) fsm.Usage {
	return s.sizeOf(int(s.TaskCPUs), newExecutor)
}

// sizeOf returns what tasks with this many cores count against a limit, including a new executor if newExecutor is
// true.
func (s *Settings) sizeOf(cores int, newExecutor bool) fsm.Usage {
	size := fsm.UsageOf(float64(cores), 0)
	if newExecutor {
		size = size.Plus(fsm.UsageOf(s.AgentExecutorCores, s.MemoryMiB))
	}
	return size
}
