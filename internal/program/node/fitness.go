package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// announceSetup lets the other nodes compare their Mesos with this one's.
func (n *Node) announceSetup() {
	if n.cfg.Master == "" { // a test provides its own clients
		return
	}
	n.fitness = &framework.Eligibility{
		Peers: n.store, Topic: "mesos", Master: n.cfg.Master, ClientConfig: n.cfg.probeConfig, Framework: n.state.Framework, Status: n.LeaderStatus,
	}
	n.fitness.Announce()
}

// probeConfig returns the configuration with which this node would subscribe now.
func (c Config) probeConfig() (scheduler.Config, error) {
	c.Logger = slog.New(slog.DiscardHandler) // or each probe would repeat the warnings
	credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env)
	if err != nil {
		return scheduler.Config{}, err
	}
	f, err := c.framework("", "")
	if err != nil {
		return scheduler.Config{}, err
	}
	info, err := f.Info()
	if err != nil {
		return scheduler.Config{}, err
	}
	return c.driverConfig(scheduler.Config{Framework: info, Credentials: credentials})
}

// able returns nil if this node could do the leader's work in Mesos.
func (n *Node) able(ctx context.Context) error {
	select {
	case <-n.assembled:
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.fitness == nil {
		return nil
	}
	return n.fitness.Check(ctx)
}

// gate returns the gate for each of this node's subscriptions.
func (n *Node) gate(next func(context.Context) error) func(context.Context) error {
	if n.fitness == nil {
		return next
	}
	return n.fitness.Gate(next)
}

func (n *Node) watchFitness(ctx context.Context, _ uint64) error {
	if n.fitness != nil {
		n.fitness.Watch(ctx, n.transferLeadership)
	}
	return nil
}

// Cluster has the members check themselves first, because scripts act on its answer.
func (r restDispatcher) Cluster(ctx context.Context) (api.Cluster, error) {
	r.store.CheckMembers(ctx)
	c, err := r.reportingService.Cluster(ctx)
	c.Checked = true
	for i, m := range ViewOf(&c).Members { // the command lines of earlier releases don't know CannotLead
		c.Nodes[i].Problem = m.Trouble()
	}
	return c, err
}

// ownProperties may differ between nodes, or have a check of their own.
var ownProperties = []string{
	sparkconf.DispatcherWebUIURL.Name, sparkconf.ProxyBaseURL.Name, sparkconf.UploadMinFreeDisk.Name, sparkconf.HoldCommandSet.Name,
	sparkconf.PrincipalFile.Name, sparkconf.MesosSecret.Name, sparkconf.MesosSecretFile.Name,
}

// sharedSettings returns the settings that should be equal on all nodes.
func (c *Config) sharedSettings() map[string]string {
	auth := c.REST.Auth
	all := map[string]string{
		"--name": c.Name, "the Unix user": c.User, "--backends": fmt.Sprint(c.Backends),
		"--auth-tokens": fmt.Sprint(auth.TokenFile != ""), "--auth-reads": fmt.Sprint(auth.Reads),
		"--allow-from": sortedText(auth.AllowedNetworks), "--trust-from": sortedText(auth.TrustedNetworks),
		"the roles of client certificates": fmt.Sprint(auth.CertificateRoles),
	}
	for name, value := range c.Spark.All() {
		key, _ := sparkconf.FindKey(name)
		matters := strings.HasPrefix(name, sparkconf.MesosPrefix) || strings.Contains(name, ".redaction.") || name == sparkconf.ExecutorURI.Name
		if matters && value != key.Default && !slices.Contains(ownProperties, name) {
			all[name] = value
		}
	}
	if credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env); err == nil {
		all[sparkconf.Principal.Name] = credentials.Principal()
	}
	return all
}

func sortedText[T fmt.Stringer](items []T) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, item.String())
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}
