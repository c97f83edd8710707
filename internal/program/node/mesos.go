package node

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesostls"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/tlsfiles"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// mesosFactory returns a function that creates the scheduler client of one
// leadership.
func (c *Config) mesosFactory(webURL string) dispatcher.MesosFactory {
	return func(frameworkID string, gate func(context.Context) error) (dispatcher.Mesos, error) {
		credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env)
		if err != nil {
			return nil, err
		}
		framework, err := c.framework(frameworkID, webURL)
		if err != nil {
			return nil, err
		}
		info, err := framework.Info()
		if err != nil {
			return nil, err
		}
		return c.newDriver(scheduler.Config{Framework: info, Credentials: credentials, Gate: gate})
	}
}

func (c *Config) framework(id, webURL string) (scheduler.Framework, error) {
	gpus, err := sparkconf.MaxGPUs.Get(c.Spark)
	if err != nil {
		return scheduler.Framework{}, err
	}
	failover, err := sparkconf.DispatcherFailoverTimeout.Get(c.Spark)
	if err != nil {
		return scheduler.Framework{}, err
	}
	f := scheduler.Framework{
		User: c.User, Name: c.Name, Hostname: c.PublicHost, WebUIURL: sparkconf.DispatcherWebUIURL.GetOr(c.Spark, webURL),
		ID: id, Checkpoint: true, FailoverTimeout: failover, GPUs: gpus > 0,
	}
	if role := sparkconf.Role.Raw(c.Spark); role != "" {
		f.Roles = []string{role}
	}
	return f, nil
}

// appMesos creates the scheduler client of an application. Without its own
// credentials, the application uses the cluster's.
func (c *Config) appMesos(f scheduler.Framework, credentials *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
	if credentials == nil {
		var err error
		if credentials, err = mesosutil.CredentialsFrom(c.Spark.Lookup, c.env); err != nil {
			return nil, err
		}
	}
	info, err := f.Info()
	if err != nil {
		return nil, err
	}
	d, err := c.newDriver(scheduler.Config{Framework: info, Credentials: credentials, Gate: gate, Secondary: true})
	if err != nil {
		return nil, err
	}
	return d, nil
}

func (c *Config) newDriver(dc scheduler.Config) (*scheduler.Client, error) {
	dc.Suppressed, dc.ReadOnlyOffers = true, true
	dc, err := c.driverConfig(dc)
	if err != nil {
		return nil, err
	}
	return scheduler.New(dc)
}

// driverConfig adds the connection to Mesos to the configuration of a scheduler
// client.
func (c *Config) driverConfig(dc scheduler.Config) (_ scheduler.Config, err error) {
	dc.Logger, dc.Registerer = c.Logger, c.Registry
	dc.Dialer = c.Network
	if dc.TLS, err = c.mesosTLS(); err != nil {
		return dc, err
	}
	if dc.Master, dc.Detector, err = c.masters(); err != nil {
		return dc, err
	}
	if c.TuneMesos != nil {
		c.TuneMesos(&dc)
	}
	return dc, nil
}

// mesosTLS returns the TLS configuration for connections to Mesos, or nil if they use plain HTTP.
func (c *Config) mesosTLS() (*tls.Config, error) { return tlsfiles.ForMesos(c.env, c.Logger) }

// masters returns how to find the leading Mesos master: a list of masters, or
// their election in ZooKeeper, which all clients of the node follow together.
func (c *Config) masters() (list string, _ mesosutil.MasterDetector, _ error) {
	m, err := mesosutil.ParseMaster(c.Master)
	if err != nil || !m.ZooKeeper {
		return c.Master, nil, err
	}
	d, err := c.election()
	if err != nil {
		return "", nil, err
	}
	return "", d, nil
}

// masterText returns the Mesos master without the password of a zk:// URL.
func (c *Config) masterText() string {
	m, err := mesosutil.ParseMaster(c.Master)
	if err != nil {
		return "the Mesos master"
	}
	return m.String()
}

// printableMaster returns the Mesos master without its password, or "" if the node has none.
func (c *Config) printableMaster() string {
	m, err := mesosutil.ParseMaster(c.Master)
	if err != nil {
		return ""
	}
	return m.String()
}

// master returns a client that queries Mesos with this node's own credentials.
func (n *Node) master() *operator.Client {
	return &operator.Client{Master: n.files.Master, HTTP: n.files.Client, Credentials: n.files.Credentials}
}

// sandboxes returns a reader for task files that uses this node's own Mesos credentials.
func (n *Node) sandboxes() (*sandbox.Reader, error) {
	secure, err := n.cfg.mesosTLS()
	if err != nil {
		return nil, err
	}
	credentials, err := mesosutil.CredentialsFrom(n.cfg.Spark.Lookup, n.cfg.env)
	if err != nil {
		return nil, err
	}
	return &sandbox.Reader{
		Master:      func() string { return n.state.Framework().Master },
		Credentials: credentials,
		// Limit idle connections: requests may go to any of thousands of agents, and to some of them constantly.
		Client: &http.Client{Transport: &http.Transport{
			DialContext:     dial.ContextFunc(n.cfg.Network, net.Dialer{}),
			TLSClientConfig: mesostls.Compatible(secure), MaxIdleConns: 100, IdleConnTimeout: 5 * time.Second,
			ForceAttemptHTTP2: secure == nil,
		}},
	}, nil
}
