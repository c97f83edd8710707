package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
)

// monitorLog reports the state of the node's log in its health and its metrics. It does nothing if the logger is that
// of a program that embeds the node.
func (n *Node) monitorLog() error {
	log, ok := n.cfg.Logger.Handler().(*logging.Handler)
	if !ok {
		return nil
	}
	n.store.Sidecar().Warn(log.Warning)
	return n.cfg.Registry.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "ha_dispatcher_log_dropped_lines_total", Help: "Lines that the node could not write to its standard error.",
	}, func() float64 { return float64(log.Dropped()) }))
}
