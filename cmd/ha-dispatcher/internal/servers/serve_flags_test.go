package servers

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestTheFlagsForAccessReachTheNode(t *testing.T) {
	cleanEnv(t)
	cfg, _ := mustServe(t, strings.Fields("--rest-cert rc --rest-key rk --rest-client-ca ca --webui-cert wc --webui-key wk "+
		"--auth-tokens tokens --allow-from 10.0.0.0/8 --trust-from 10.1.0.0/16 --spark-port 1 --pprof 127.0.0.1:2")...)
	assert.Equal(t, "TLS", cfg.REST.TLS, rest.TLSConfig{CertFile: "rc", KeyFile: "rk", ClientCAFile: "ca"})
	assert.Equal(t, "TLS of the web UI", cfg.WebTLS, rest.TLSConfig{CertFile: "wc", KeyFile: "wk", ClientCAFile: "ca"})
	assert.Equal(t, "tokens", cfg.REST.Auth.TokenFile, "tokens")
	assert.Equal(t, "allowed networks", fmt.Sprint(cfg.REST.Auth.AllowedNetworks), "[10.0.0.0/8]")
	assert.Equal(t, "trusted networks", fmt.Sprint(cfg.REST.Auth.TrustedNetworks), "[10.1.0.0/16]")
	assert.Equal(t, "address for Spark", cfg.SparkAddr, "127.0.0.1:1")
	assert.Equal(t, "address of profiles", cfg.PprofAddr, "127.0.0.1:2")
}

func TestEachSwitchChangesOnlyItsOwnSetting(t *testing.T) {
	cleanEnv(t)
	for _, given := range []string{
		"--auth-reads=false", "--allow-unauthenticated", "--allow-plain-http", "--backends=false", "--peers=none",
	} {
		cfg, _ := mustServe(t, "--auth-tokens", "tokens", given)
		for flag, got := range map[string]bool{
			"--auth-reads=false":      cfg.REST.Auth.AnonymousReads,
			"--allow-unauthenticated": cfg.REST.Auth.AllowUnauthenticated,
			"--allow-plain-http":      cfg.REST.Auth.AllowPlainHTTP,
			"--backends=false":        !cfg.Backends,
			"--peers=none":            len(cfg.Peers) == 0,
			"--spark-port":            cfg.SparkAddr != "",
		} {
			assert.Equal(t, given+" has the effect of "+flag, got, flag == given)
		}
	}
}

func TestTheFlagsForDataReachTheNode(t *testing.T) {
	cleanEnv(t)
	cfg, _ := mustServe(t, strings.Fields("--node-id n2 --data-dir /data --peers n1=127.0.0.1:1,n2=127.0.0.1:2 --profile wan "+
		"--raft-cert c --raft-key k --raft-ca ca --encryption-key-file keys --log-store bolt "+
		"--backup-dir /backups --backup-interval 1s --backup-keep 99 --backup-with-files")...)
	assert.Equal(t, "id", cfg.ID, "n2")
	assert.Equal(t, "directory", cfg.DataDir, "/data")
	assert.Equal(t, "peers", len(cfg.Peers), 2)
	assert.Equal(t, "address", cfg.RaftAddr, "127.0.0.1:2")
	assert.Equal(t, "profile", cfg.Profile, raftstore.WAN)
	assert.Equal(t, "TLS", fmt.Sprint(cfg.RaftTLS), fmt.Sprint(&raftstore.TLSConfig{CertFile: "c", KeyFile: "k", CAFile: "ca"}))
	assert.Equal(t, "keys", cfg.EncryptionKeyFile, "keys")
	assert.Equal(t, "log store", cfg.LogStore, raftstore.Bolt)
	assert.Equal(t, "backups", cfg.Backup, nodeadmin.BackupOptions{Dir: "/backups", Interval: time.Second, Keep: 99, WithFiles: true})
}

func TestFlagsThatWouldLeaveANodeUnprotectedAreRefused(t *testing.T) {
	cleanEnv(t)
	for want, cases := range map[string][]string{
		"must be set together": {
			"--rest-cert c", "--rest-key k", "--webui-cert c", "--webui-key k", "--raft-cert c", "--raft-key k", "--raft-ca ca",
			"--raft-cert c --raft-key k", "--raft-cert c --raft-ca ca", "--raft-key k --raft-ca ca",
		},
		"can write to the log": {
			"--host 0.0.0.0", "--host 0.0.0.0 --allow-unauthenticated",
			"--raft-addr :1 --allow-plain-http --auth-tokens t", "--raft-addr :1 --raft-advertise 127.0.0.1:1",
			"--peers n1=10.0.0.1:1 --public-host h1",
		},
		"must be a network":       {"--allow-from 10.0.0.1", "--trust-from 10.0.0.1"},
		"needs --":                {"--spark-port 1", "--rest-client-ca ca", "--auth-reads", "--backup-with-files"},
		"does not list this node": {"--peers n2=127.0.0.1:1"},
		"--peers":                 {"--peers n1"},
		"must be at least 1":      {"--backup-dir /b --backup-keep 0", "--backup-dir /b --backup-interval 999ms"},
		"must be outside":         {"--data-dir /d --backup-dir /d", "--data-dir d --backup-dir d/b"},
	} {
		for _, args := range cases {
			if _, _, err := serveConfig(t, strings.Fields("--master mesos://m:1 "+args)...); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: got %v, want %q", args, err, want)
			}
		}
	}
}

func TestTheFlagsOfTheShuffleServiceReachIt(t *testing.T) {
	cleanEnv(t)
	var f shuffleFlags
	c := newShuffleService()
	c.ResetFlags()
	f.register(c)
	assert.NoError(t, c.ParseFlags(strings.Fields("--host 127.0.0.1 --data-dir /data --conf spark.authenticate=true")))
	if _, err := f.config(c); err == nil {
		t.Error("authentication without a secret was accepted")
	}
	assert.NoError(t, c.ParseFlags([]string{"--conf", "spark.authenticate.secret=0123456789abcdef"}))
	cfg, err := f.config(c)
	assert.NoError(t, err)
	assert.Equal(t, "addresses", cfg.Addr+" "+cfg.HTTPAddr, "127.0.0.1:7337 127.0.0.1:7338")
	assert.Equal(t, "directory", cfg.DataDir, "/data")
	assert.Equal(t, "it authenticates", cfg.Auth != nil, true)
}

func TestConfigCheckExplainsWrongBackupSettings(t *testing.T) {
	dir := t.TempDir()
	for settings, want := range map[string]string{
		"backup-dir = DIR/data-backups/n1\nbackup-interval = 1h30m\nbackup-with-files = true": "",
		"backup-dir = hdfs://namenode/backups":                                                "is a URL",
		"backup-keep = 3":                                                                     "needs --backup-dir",
		"backup-interval = 1h":                                                                "needs --backup-dir",
		"backup-with-files = true":                                                            "needs --backup-dir",
		"backup-dir = DIR\nbackup-keep = 0":                                                   "at least 1",
		"backup-dir = DIR\nbackup-interval = 0s":                                              "at least 1s",
		"backup-dir = DIR/data/backups":                                                       "outside the data directory",
		"backup-dir = DIR/conf":                                                               "not a directory",
	} {
		file := filepath.Join(dir, "conf")
		text := strings.ReplaceAll("master = mesos://127.0.0.1:5050\ndata-dir = DIR/data\n"+settings, "DIR", dir)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c := newConfig()
		c.SetArgs([]string{"check", file})
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		if err := c.Execute(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", settings, err, want)
		}
	}
}

func TestTheFlagsForNamesAndSnapshotsReachTheNode(t *testing.T) {
	cleanEnv(t)
	cfg, _ := mustServe(t, strings.Fields("--name mine --port 65435 --webui-port 65534 --raft-advertise h:3 --public-host pub "+
		"--snapshot-entries 1 --snapshot-interval 1s --allow-host lb --rest-client-role a=b=read")...)
	assert.Equal(t, "name", cfg.Name, "mine")
	assert.Equal(t, "master", cfg.Master, "m:5050")
	assert.Equal(t, "addresses", cfg.RESTAddr+" "+cfg.WebUIAddr+" "+cfg.RaftAddr, "127.0.0.1:65435 127.0.0.1:65534 127.0.0.1:65535")
	assert.Equal(t, "advertised", cfg.RaftAdvertise+" "+cfg.Peers[0].Raft+" "+cfg.PublicHost, "h:3 h:3 pub")
	assert.Equal(t, "snapshots", fmt.Sprint(cfg.SnapshotEntries, cfg.SnapshotInterval), "1 1s")
	assert.Elements(t, "host names", cfg.REST.Auth.HostNames, []string{"lb"})
	assert.Equal(t, "roles", fmt.Sprint(cfg.REST.Auth.CertificateRoles), "map[a=b:read]")
}
