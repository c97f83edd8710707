package node

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// appQueue returns the default queue of applications in client mode, or "" if it is not set or not declared.
func (c *Config) appQueue(declared map[string]float64) string {
	name := sparkconf.AppQueue.Get(c.Spark)
	if query.UndeclaredQueueWarning(name, declared) != "" {
		return ""
	}
	return name
}

// warnOfAppQueue logs a default queue that is not declared. Earlier releases accepted any, so it doesn't keep a
// node from starting.
func (c *Config) warnOfAppQueue(declared map[string]float64) {
	if name := sparkconf.AppQueue.Get(c.Spark); name != c.appQueue(declared) {
		c.Logger.Warn("the default queue for applications is not declared, so applications that specify no queue run outside all queues",
			"key", sparkconf.AppQueue.Name, "queue", name,
			"advice", "correct the name, or declare the queue with "+sparkconf.QueuePriorities.Name+name+"=PRIORITY")
	}
}
