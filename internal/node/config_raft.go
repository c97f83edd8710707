package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file converts between a node's Config and the configuration of its store.

// MachineName is stored in backups, so that the backup of another kind of program is rejected.
const MachineName = "ha-dispatcher"

// maxCommandBytes limits the size of a command. It is large enough for a submission with the largest body that the REST
// server accepts. The state accepts 16 MiB, which must include the leader's stamps.
const maxCommandBytes = 16<<20 - 64

// joinHelp tells the operator how to add a node that has already been a member of a cluster.
const joinHelp = "to add the node to the cluster, end any drivers that only it knows, stop it, move its data directory away, " +
	"start it with --peers that lists the members before it, or with '--peers none', " +
	"and run 'ha-dispatcher cluster join ID ADDRESS' against a member"

// WithRaft returns a copy of c with the identity, addresses and settings of r. The node ignores r's Version,
// MachineName, MaxCommandBytes, Fit, Answer, Clock and Registerer, because it sets those itself.
func (c Config) WithRaft(r raftstore.Config) Config {
	c.raft = r
	c.Peers = nil
	for _, p := range r.Peers {
		c.Peers = append(c.Peers, Peer{ID: p.ID, Raft: p.Addr})
		if p.ID == r.NodeID {
			r.AdvertiseAddr = cmp.Or(r.AdvertiseAddr, p.Addr)
		}
	}
	c.ID = r.NodeID
	c.DataDir = r.DataDir
	c.RaftAddr = cmp.Or(r.BindAddr, r.AdvertiseAddr)
	c.RaftAdvertise = r.AdvertiseAddr
	if c.RaftAdvertise == c.RaftAddr {
		c.RaftAdvertise = ""
	}
	c.Profile = r.Profile
	c.RaftTLS, c.AllowPlainRaft = r.TLS, r.AllowPlaintext
	c.LogStore = r.LogStore
	c.EncryptionKeyFile = r.EncryptionKeyFile
	c.SnapshotEntries, c.SnapshotInterval = r.SnapshotThreshold, r.SnapshotInterval
	c.Logger = r.Logger
	c.Transport = r.Transport
	c.Hooks = r.Hooks
	return c
}

// raftConfig returns the configuration of the store. It starts from the argument of WithRaft, if any, and the fields of
// c take precedence.
func (c *Config) raftConfig() raftstore.Config {
	rc := c.raft
	rc.NodeID = c.ID
	rc.DataDir = c.DataDir
	rc.BindAddr = c.RaftAddr
	rc.AdvertiseAddr = c.RaftAdvertise
	rc.Profile = c.Profile
	rc.TLS, rc.AllowPlaintext = c.RaftTLS, c.AllowPlainRaft
	rc.LogStore = c.LogStore
	rc.EncryptionKeyFile = c.EncryptionKeyFile
	rc.SnapshotThreshold, rc.SnapshotInterval = c.SnapshotEntries, c.SnapshotInterval
	rc.Logger = c.raftLogger
	rc.Registerer = c.Registry
	rc.Transport = c.Transport
	rc.Hooks = c.Hooks
	rc.Version = c.reportedCommandSet()
	rc.MachineName = MachineName
	rc.MaxCommandBytes = maxCommandBytes
	rc.JoinHelp = cmp.Or(rc.JoinHelp, joinHelp)
	rc.Peers = nil
	rc.Settings = c.sharedSettings()
	maps.Copy(rc.Settings, c.raft.Settings)
	for _, p := range c.Peers {
		rc.Peers = append(rc.Peers, raftstore.Peer{ID: p.ID, Addr: p.Raft})
	}
	// A single node may ask for any free port. With an empty address, raftstore fills in the port that it gets.
	if len(rc.Peers) == 1 && strings.HasSuffix(rc.Peers[0].Addr, ":0") {
		rc.Peers[0].Addr = ""
	}
	return rc
}

// perNodeProperties are the properties that sharedSettings leaves out, because they may differ between nodes or are
// checked elsewhere. 0.9.0 compares the properties that it does not know, so leaving out a new one would look like a difference.
var perNodeProperties = []string{
	sparkconf.DispatcherWebUIURL.Name, sparkconf.ProxyBaseURL.Name, sparkconf.UploadMinFreeDisk.Name, sparkconf.HoldCommandSet.Name,
	sparkconf.PrincipalFile.Name, sparkconf.MesosSecret.Name, sparkconf.MesosSecretFile.Name,
}

// sharedSettings returns the settings that should be equal on all nodes, by the names under which a warning reports a
// difference; see raftstore.Config.Settings. A property that is set to its default is omitted, so that it equals an
// unset one.
func (c *Config) sharedSettings() map[string]string {
	auth := c.REST.Auth
	settings := map[string]string{
		"--name": c.Name, "the Unix user": c.User, "--backends": fmt.Sprint(c.Backends),
		"--auth-tokens": fmt.Sprint(auth.TokenFile != ""), "--auth-reads": fmt.Sprint(c.REST.Authenticates() && !auth.AnonymousReads),
		"--allow-from": joinSorted(auth.AllowedNetworks), "--trust-from": joinSorted(auth.TrustedNetworks),
		"the roles of client certificates": fmt.Sprint(auth.CertificateRoles),
	}
	for name, value := range c.Spark.All() {
		key, _ := sparkconf.FindKey(name)
		relevant := strings.HasPrefix(name, sparkconf.MesosPrefix) || strings.Contains(name, ".redaction.") ||
			name == sparkconf.ExecutorURI.Name
		if relevant && value != key.Default && !slices.Contains(perNodeProperties, name) {
			settings[name] = value
		}
	}
	if credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env); err == nil {
		settings[sparkconf.Principal.Name] = credentials.Principal()
	}
	return settings
}

// joinSorted formats a list in a way that doesn't depend on its order.
func joinSorted[T fmt.Stringer](items []T) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, item.String())
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}
