package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file creates the node's clients of Mesos: the scheduler clients of the dispatcher and of the hosted
// applications, and the HTTP clients that query the master and read sandboxes.

// driverMesos creates the scheduler client of the dispatcher's framework.
func (n *Node) driverMesos(frameworkID string, gate func(context.Context) error) (dispatcher.Mesos, error) {
	sc, err := n.cfg.subscription(frameworkID, n.WebURL())
	if err != nil {
		return nil, err
	}
	sc.Gate = gate
	return n.newGuardedClient(sc)
}

// framework describes the dispatcher's framework, as the node subscribes with it.
func (c *Config) framework(id, webURL string) (scheduler.Framework, error) {
	gpus, err := sparkconf.MaxGPUs.Get(c.Spark)
	if err != nil {
		return scheduler.Framework{}, err
	}
	failoverTimeout, err := sparkconf.DispatcherFailoverTimeout.Get(c.Spark)
	if err != nil {
		return scheduler.Framework{}, err
	}
	return scheduler.Framework{
		User: c.User, Name: c.Name, Hostname: c.PublicHost, WebUIURL: sparkconf.DispatcherWebUIURL.GetOr(c.Spark, webURL),
		ID: id, Checkpoint: true, FailoverTimeout: failoverTimeout, GPUs: gpus > 0, Roles: c.roles(),
	}, nil
}

// roles returns the roles of the dispatcher's framework, or nil for the default.
func (c *Config) roles() []string {
	if role := sparkconf.Role.Raw(c.Spark); role != "" {
		return []string{role}
	}
	return nil
}

// subscription returns a configuration with only the dispatcher's framework and credentials. webURL is the link that Mesos
// shows for the framework, unless a property overrides it.
func (c *Config) subscription(frameworkID, webURL string) (sc scheduler.Config, err error) {
	if sc.Credentials, err = mesosutil.CredentialsFrom(c.Spark.Lookup, c.env); err != nil {
		return sc, err
	}
	fw, err := c.framework(frameworkID, webURL)
	if err != nil {
		return sc, err
	}
	sc.Framework, err = fw.Info()
	return sc, err
}

// appMesos creates the scheduler client of a hosted application. If credentials is nil, the application uses the
// node's.
func (n *Node) appMesos(
	f scheduler.Framework, credentials *mesosutil.Credentials, gate func(context.Context) error,
) (backend.Mesos, error) {
	if credentials == nil {
		var err error
		if credentials, err = mesosutil.CredentialsFrom(n.cfg.Spark.Lookup, n.cfg.env); err != nil {
			return nil, err
		}
	}
	info, err := f.Info()
	if err != nil {
		return nil, err
	}
	return n.newGuardedClient(scheduler.Config{Framework: info, Credentials: credentials, Gate: gate, Secondary: true})
}

// newSchedulerClient completes sc and creates a client, which subscribes with offers suppressed.
func (c *Config) newSchedulerClient(sc scheduler.Config) (*scheduler.Client, error) {
	sc.Suppressed, sc.ReadOnlyOffers = true, true
	sc, err := c.withConnection(sc)
	if err != nil {
		return nil, err
	}
	return scheduler.New(sc)
}

// withConnection returns sc with the settings for reaching Mesos, and with the node's logger and registry.
func (c *Config) withConnection(sc scheduler.Config) (_ scheduler.Config, err error) {
	sc.Logger = c.Logger
	sc.Registerer = c.Registry
	sc.Dialer = c.Network
	if sc.TLS, err = c.mesosTLS(); err != nil {
		return sc, err
	}
	if sc.Master, sc.Detector, err = c.masters(); err != nil {
		return sc, err
	}
	if c.TuneMesos != nil {
		c.TuneMesos(&sc)
	}
	return sc, nil
}

// mesosTLS returns the TLS configuration for connections to Mesos, or nil if they use plain HTTP.
func (c *Config) mesosTLS() (*tls.Config, error) { return MesosTLS(c.env, c.Logger) }

// masters returns how a scheduler client finds the leading Mesos master: either a list of addresses or, for a zk://
// URL, the node's shared detector.
func (c *Config) masters() (list string, _ mesosutil.MasterDetector, _ error) {
	m, err := mesosutil.ParseMaster(c.Master)
	if err != nil || !m.ZooKeeper {
		return c.Master, nil, err
	}
	d, err := c.masterDetector()
	if err != nil {
		return "", nil, err
	}
	return "", d, nil
}

// masterText names the Mesos master in a message, without the password of a zk:// URL.
func (c *Config) masterText() string { return cmp.Or(c.printableMaster(), "the Mesos master") }

// printableMaster is like masterText, but returns "" if the node has no valid master.
func (c *Config) printableMaster() string {
	m, err := mesosutil.ParseMaster(c.Master)
	if err != nil {
		return ""
	}
	return m.String()
}

// master returns the client of the leading master's operator API. There is only one, because it remembers how slow the
// master is.
func (n *Node) master() *mesosapi.Client { return n.operator }

// newSandboxReader returns a reader for the files of tasks, which uses this node's own Mesos credentials. It takes the
// leading master from the replicated state, so it also works on a follower.
func (n *Node) newSandboxReader() (*mesosapi.FileReader, error) {
	tlsCfg, err := n.cfg.mesosTLS()
	if err != nil {
		return nil, err
	}
	credentials, err := mesosutil.CredentialsFrom(n.cfg.Spark.Lookup, n.cfg.env)
	if err != nil {
		return nil, err
	}
	return &mesosapi.FileReader{
		Master:      func() string { return n.state.Framework().Master },
		Credentials: credentials,
		// Limit idle connections: requests may go to any of thousands of agents, and to some of them constantly.
		Client: &http.Client{Transport: &http.Transport{
			DialContext:     netutil.DialFunc(n.cfg.Network, net.Dialer{}),
			TLSClientConfig: certs.ForMesos(tlsCfg), MaxIdleConns: 100, IdleConnTimeout: 5 * time.Second,
			ForceAttemptHTTP2: tlsCfg == nil,
		}},
	}, nil
}
