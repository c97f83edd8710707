package node

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestEverySettingReachesTheNode(t *testing.T) {
	cfg := minimal(t)
	cfg.RESTAddr, cfg.WebAddr = "127.0.0.1:1", "127.0.0.1:2"
	cfg.SparkAddr, cfg.PublicHost = "127.0.0.1:3", "h1"
	cfg.Properties = map[string]string{"spark.mesos.dispatcher.holdCommandSet": "12"}
	cfg.TLS = rest.TLSConfig{CertFile: "cert", KeyFile: "key", ClientCAFile: "clients"}
	cfg.Auth = rest.AuthConfig{
		TokenFile: "tokens", AnonymousReads: true, HostNames: []string{"balancer"}, CertificateRoles: map[string]fsm.Role{"*": "read"},
		AllowedNetworks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
		TrustedNetworks: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")},
	}
	cfg.Raft = raftstore.Config{
		NodeID: "n2", DataDir: "data", BindAddr: "127.0.0.1:4", Peers: []raftstore.Peer{{ID: "n1", Addr: "h0:5"}, {ID: "n2", Addr: "h1:5"}},
		TLS: &raftstore.TLSConfig{CAFile: "nodes"}, EncryptionKeyFile: "keys", Profile: raftstore.WAN, LogStore: raftstore.Bolt,
	}
	c, err := cfg.complete()
	if err != nil {
		t.Fatal(err)
	}
	for name, v := range map[string]struct{ got, want any }{
		"RESTAddr":             {c.RESTAddr, cfg.RESTAddr},
		"WebAddr":              {c.WebUIAddr, cfg.WebAddr},
		"SparkAddr":            {c.SparkAddr, cfg.SparkAddr},
		"Properties":           {c.Spark.Map(), cfg.Properties},
		"TLS":                  {c.REST.TLS, cfg.TLS},
		"TLS of the web pages": {c.WebTLS, cfg.TLS},
		"Auth":                 {c.REST.Auth, cfg.Auth},
		"NodeID":               {c.ID, "n2"},
		"DataDir":              {c.DataDir, "data"},
		"BindAddr":             {c.RaftAddr, "127.0.0.1:4"},
		"Peers":                {c.Peers, []node.Peer{{ID: "n1", Raft: "h0:5"}, {ID: "n2", Raft: "h1:5"}}},
		"Raft.TLS":             {c.RaftTLS, cfg.Raft.TLS},
		"EncryptionKeyFile":    {c.EncryptionKeyFile, "keys"},
		"Profile":              {c.Profile, raftstore.WAN},
		"LogStore":             {c.LogStore, raftstore.Bolt},
	} {
		if !reflect.DeepEqual(v.got, v.want) {
			t.Errorf("%s: got %+v, want %+v", name, v.got, v.want)
		}
	}
}

func TestAJoiningNodeFoundsNoCluster(t *testing.T) {
	cfg := minimal(t)
	cfg.Join = true
	if c, err := cfg.complete(); err != nil || len(c.Peers) > 0 {
		t.Errorf("got the peers %v and the error %v, want neither", c.Peers, err)
	}
}

func TestUnsafeSettingsOfTheLogAreRefused(t *testing.T) {
	for i, c := range []struct {
		raft raftstore.Config
		want string
	}{
		{raftstore.Config{Version: fsm.CommandVersion - 1}, "the node sets them"},
		{raftstore.Config{Version: fsm.CommandVersion + 1}, "the node sets them"},
		{raftstore.Config{MachineName: "other"}, "the node sets them"},
		{raftstore.Config{MaxCommandBytes: 1}, "the node sets them"},
		{raftstore.Config{Clock: time.Now}, "the node sets them"},
		{raftstore.Config{BindAddr: ":1", AdvertiseAddr: "127.0.0.1:1"}, "set Config.Raft.TLS"},
		{raftstore.Config{BindAddr: ":1", Transport: raftstore.TCP{}}, "set Config.Raft.TLS"},
		{raftstore.Config{BindAddr: ":1", Transport: new(raftstore.MemNetwork)}, "set Config.Raft.TLS"},
	} {
		cfg := minimal(t)
		c.raft.NodeID, c.raft.DataDir = "n1", "data"
		cfg.Raft, cfg.Auth.AllowPlainHTTP = c.raft, true
		if _, err := cfg.complete(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("case %d: got %v, want %q", i, err, c.want)
		}
	}
}
