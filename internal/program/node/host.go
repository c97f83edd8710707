package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/host"
	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

// newHost creates the host of applications in client mode.
func (n *Node) newHost(clock func() time.Time, queues map[string]float64) (*host.Host, error) {
	c := &n.cfg
	failover, err := sparkconf.AppFailoverTimeout.Get(c.Spark)
	most, wrong := sparkconf.MaxApps.Get(c.Spark)
	if err = errors.Join(err, wrong); err != nil {
		return nil, err
	}
	if failover < host.MinFailoverTimeout || failover > host.MaxFailoverTimeout {
		return nil, fmt.Errorf("%s must be between %v and %v", sparkconf.AppFailoverTimeout.Name, host.MinFailoverTimeout, host.MaxFailoverTimeout)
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
	// Without CommandSet, the host would get the same number from the status of its Log.
	hc := host.Config{
		State: n.state, Log: n.store, Clock: clock, LogTime: n.logTime, Queues: queues,
		User: c.User, Users: sparkconf.AppUsers.Get(c.Spark), Role: sparkconf.Role.Raw(c.Spark), SparkHome: sparkconf.ExecutorHome.GetOr(c.Spark, home),
		FailoverTimeout: failover, MaxApplications: int(most), CommandSet: n.commandSet, HistoryServerURL: sparkconf.HistoryServerURL.Get(c.Spark),
		DefaultQueue: c.appQueue(queues), TaskUser: sparkconf.TaskUser.Get(c.Spark),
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
	hc.NewMesos = func(f scheduler.Framework, credentials *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
		return c.appMesos(f, credentials, n.gate(gate))
	}
	if c.TuneHost != nil {
		c.TuneHost(&hc)
	}
	hc.Tune = n.withExecutorFiles(hc.Tune)
	return host.New(hc)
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

// commandSet returns the latest command set that all members know.
func (n *Node) commandSet() uint32 { return n.store.MinVersion() }
