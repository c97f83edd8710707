package node

import (
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/ui"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func (c *Config) uiConfig() ui.Config {
	return ui.Config{
		NodeID: c.ID, Version: c.Version, Logger: c.Logger,
		HistoryServerURL: sparkconf.HistoryServerURL.Get(c.Spark), ProxyBaseURL: sparkconf.ProxyBaseURL.Get(c.Spark),
	}
}

// pages returns the handler of the web UI.
func (n *Node) pages(conf *launch.DispatcherConf) (*ui.Pages, error) {
	cfg := n.cfg.uiConfig()
	cfg.RESTURL, cfg.SparkURL, cfg.Actions, cfg.Agents = n.RESTURL(), n.SparkURL(), n.cfg.webActionsAllowed(), n.agents.Agents
	cfg.AppAndQueueActions = true
	cfg.Queues = conf.Queues
	cfg.KillGracePeriod = conf.KillGracePeriod
	if n.host != nil {
		cfg.Applications = n.host
	}
	return ui.New(cfg, pagesSource{n.reporting(), n.leader})
}

// pagesSource provides the data for the web UI: the state, and this node's
// connection to Mesos.
type pagesSource struct {
	reportingService
	leader *dispatcher.Leader
}

func (s pagesSource) Status() dispatcher.LeaderStatus { return s.leader.Status() }
