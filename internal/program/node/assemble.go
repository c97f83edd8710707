package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/tlsfiles"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// dispatcherConfig derives the dispatcher's settings from the properties. The
// error contains all invalid values, not only the first.
func (c *Config) dispatcherConfig() (dispatcher.Config, error) {
	if sparkconf.AuthSecret.IsSet(c.Spark) {
		return dispatcher.Config{}, errSecretSet
	}
	wrong := append([]error{c.checkHold(), c.checkTaskUser()}, c.checkProperties()...)
	dc, err := dispatcher.ConfigOf(c.Spark)
	wrong = append(wrong, err, c.uiConfig().Validate())
	_, err = upload.LimitsOf(c.Spark)
	wrong = append(wrong, err)
	master := c.Spark.With(map[string]string{sparkconf.Master.Name: c.Master})
	home, _ := c.env("SPARK_HOME")
	dc.Launch, err = launch.ParseDispatcherConf(master, home)
	wrong = append(wrong, err)
	if err == nil {
		c.warnOfAppQueue(dc.Launch.Queues)
	}
	dc.Launch.KeepAgentSettings = true
	dc.Launch.Plugin, err = sparkplugin.Driver()
	wrong = append(wrong, err)
	dc.Launch.Bootstrap, err = sparkplugin.Bootstrap()
	dc.Role = sparkconf.Role.Raw(c.Spark)
	dc.Logger, dc.Registerer, dc.Failpoint, dc.NewMesos = c.Logger, c.metrics, c.Failpoint, c.NewMesos
	return dc, onePerKey(append(wrong, err))
}

func (c *Config) env(name string) (string, bool) {
	if c.Env != nil {
		return c.Env(name)
	}
	return os.LookupEnv(name)
}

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

// restDispatcher adapts the service and the log to the REST server.
type restDispatcher struct {
	reportingService
	store *raftstore.Store
	node  *Node
}

// The server finds these by type assertion, and turns a feature off if one is missing.
var (
	_ rest.Admin     = restDispatcher{}
	_ rest.Importer  = restDispatcher{}
	_ rest.Quotas    = restDispatcher{}
	_ rest.Schedules = restDispatcher{}
	_ rest.Tokens    = restDispatcher{}
	_ rest.Verifier  = restDispatcher{}
)

func (r restDispatcher) Join(ctx context.Context, id, raftAddr string, voter bool) error {
	err := nodeadmin.Join(ctx, r.store, nodeadmin.Joiner{Peer: raftstore.Peer{ID: id, Addr: raftAddr}, NonVoter: !voter})
	if errors.Is(err, raftstore.ErrWrongCluster) {
		return fmt.Errorf("%w; %s", err, joinHelp)
	}
	if errors.Is(err, raftstore.ErrTooOld) {
		return fmt.Errorf("%w; if the new node has %s, remove it", err, sparkconf.HoldCommandSet.Name)
	}
	return err
}

// Remove removes a node from the cluster. Its description stays in the state in
// case it returns; lists show only members.
func (r restDispatcher) Remove(ctx context.Context, id string) error { return r.store.Remove(ctx, id) }

// Transfer returns once the next leader is known.
func (r restDispatcher) Transfer(ctx context.Context, to string) error {
	return nodeadmin.Transfer(ctx, r.store, to)
}

func (r restDispatcher) Verify(ctx context.Context) (api.Verification, error) {
	v, err := r.store.Verify(ctx)
	out := api.Verification{Index: v.Index}
	for _, m := range v.Members {
		out.Nodes = append(out.Nodes, api.NodeChecksum(m))
	}
	return out, err
}

func (r restDispatcher) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return r.node.WriteBackup(ctx, w, false)
}

func (r restDispatcher) SaveWithFiles(ctx context.Context, w io.Writer) error {
	return r.node.WriteBackup(ctx, w, true)
}

func (r restDispatcher) RestoreSnapshot(ctx context.Context, in io.Reader) error {
	return r.RestoreWithFiles(ctx, in, func(int64) {})
}

func (r restDispatcher) RestoreWithFiles(ctx context.Context, in io.Reader, accepted func(size int64)) error {
	err := r.store.Sidecar().RestoreSnapshot(ctx, in, r.node.uploads.RestoreTrailer(ctx, accepted))
	if errors.As(err, new(*raftstore.KeyError)) {
		return fmt.Errorf("%w; nothing has changed. 'ha-dispatcher cluster snapshot restore --encryption-key-file FILE' decrypts it for the cluster", err)
	}
	if err == nil { // so that the next command of a script finds the outcome
		framework.AwaitOwnerCheck(ctx, r.node.state)
	}
	return r.node.explainHeldRestore(err)
}
