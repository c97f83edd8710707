package operator_test

import (
	"context"
	"flag"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func parse(t *testing.T, args string) (*operator.Flags, raftstore.Config, error) {
	t.Helper()
	return parseWithLog(t, slog.DiscardHandler, args)
}

func parseWithLog(t *testing.T, log slog.Handler, args string) (*operator.Flags, raftstore.Config, error) {
	t.Helper()
	set := flag.NewFlagSet("", flag.ContinueOnError)
	flags := operator.NewFlags(set).WithBackups()
	if err := set.Parse(strings.Fields(args)); err != nil {
		t.Fatal(err)
	}
	cfg, err := flags.Config(raftstore.Config{Profile: raftstore.WAN, Logger: slog.New(log)})
	return flags, cfg, err
}

func TestWrongFlagsAreExplained(t *testing.T) {
	const one = "-node-id n1 -data-dir d -peers n1=127.0.0.1:1 "
	for args, want := range map[string]string{
		"":                                                         "-node-id is required\n-data-dir is required\n-peers is required",
		one + "-peers n1=h":                                        "must be id=host:port",
		one + "-peers n2=127.0.0.1:1":                              "does not list this node",
		one + "-join https://h:1":                                  "-join needs -token-file",
		one + "-peers =127.0.0.1:1":                                "must be id=host:port",
		one + "-raft-addr 7301":                                    "-raft-addr 7301: must be host:port",
		one + "-tls-cert c":                                        "must be set together",
		one + "-raft-addr :1":                                      "other machines can reach :1",
		one + "-http-addr 0.0.0.0:1":                               "other machines can reach 0.0.0.0:1",
		one + "-http-addr 8301":                                    "must be host:port",
		one + "-encryption-key-file -insecure":                     "-encryption-key-file has no value: it is followed by -insecure.",
		one + "-token-file --tls-ca=secret":                        "followed by --tls-ca.",
		one + "-encryption-key-file=":                              "-encryption-key-file is empty",
		one + "-backup-keep 3":                                     "needs --backup-dir",
		one + "-backup-dir d/b":                                    "outside the data directory",
		one + "-backup-dir s3://b":                                 "is a URL",
		one + "-profile fast":                                      "unknown timer profile",
		one + "-encryption-key-file absent":                        "absent",
		one + "-token-file " + writeFile(t, "ann:short"):           "at least 16 characters",
		"-node-id n4 -data-dir d -raft-addr :1 -insecure":          "set -raft-advertise",
		"-node-id n4 -data-dir d -raft-addr h:1 -join https://h:2": "-join needs -token-file",
	} {
		if _, _, err := parse(t, args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want %q", args, err, want)
		}
	}
}

// startJoining runs a node with -join until the test ends, and returns it with the outcome of Serve.
func startJoining(s *service, id, more string) (*node, <-chan error) {
	t := s.t
	t.Helper()
	flags, cfg, err := parse(t, strings.Join([]string{
		"-node-id", id, "-data-dir", t.TempDir(), "-raft-addr", netutil.ReserveAddr(t), "-http-addr", netutil.ReserveAddr(t),
		"-token-file", s.tokenFile, "-join", s.urls["n1"] + "," + s.urls["n2"] + "," + s.urls["n3"], more,
	}, " "))
	if err != nil {
		t.Fatal(err)
	}
	n, err := raftstore.Replicate(t.Context(), cfg, add)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Crash)
	served := make(chan error, 1)
	go func() { served <- flags.Serve(t.Context(), n.Store, nil) }()
	return n, served
}

func TestANewNodeJoinsAlthoughTheLeaderDies(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	s.online(0, "", "status", "-wait", "1m")
	for want, args := range map[string][2]string{
		"token is missing or wrong": {"n4", "-token-file " + writeFile(t, "eve:fedcba9876543210")},
		"n2 is already running":     {"n2", ""},
		"timer profiles differ":     {"n4", "-profile lan"},
	} {
		if _, served := startJoining(s, args[0], args[1]); !strings.Contains((<-served).Error(), want) {
			t.Errorf("%q is not refused with %q", args, want)
		}
	}

	leader := s.Leader()
	n, _ := startJoining(s, "n4", "")
	leader.Crash()
	testutil.WaitUntil(t, "the new node to have a vote", func() bool {
		members := n.Status().Members
		return len(members) == 4 && members[3].Voter
	})
	s.Try("a command through it", func(ctx context.Context) error { _, err := n.Do(ctx, 0); return err })
}

func TestANonVoterWithANewDiskDoesNotJoinAsAVoter(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	s.online(0, "", "status", "-wait", "1m")
	n := s.Nodes[2]
	s.online(0, "non-voter", "join", n.ID, n.Addr, "-non-voter")
	flags, _, err := parse(t, "-node-id n3 -data-dir d -raft-addr "+n.Addr+" -token-file "+s.tokenFile+" -join "+s.urls["n1"])
	if err == nil {
		err = flags.Join(t.Context(), s.Add().Store()) // stands for n3 before the leader has admitted it again
	}
	if err != nil {
		t.Fatal(err)
	}
	s.online(0, "non-voter", "status", "-wait", "1m")
	// A running node may get another name for the same port.
	s.online(0, "localhost", "join", n.ID, strings.Replace(n.Addr, "127.0.0.1", "localhost", 1))
}

func TestOnlyInsecureLetsATokenTravelInPlainText(t *testing.T) {
	args := "-node-id n4 -data-dir d -raft-addr 127.0.0.1:1 -join http://h:2 -token-file " + writeFile(t, "ann:"+token)
	_, _, err := parse(t, args)
	assert.ErrorContains(t, err, "in plain text")
	_, _, err = parse(t, args+" -insecure")
	assert.NoError(t, err)
}

func TestFlagsKeepTheProgramsRegistryAndNeedConfig(t *testing.T) {
	flags := operator.NewFlags(flag.NewFlagSet("", flag.ContinueOnError))
	for _, err := range []error{flags.Join(t.Context(), nil), flags.SaveBackups(t.Context(), nil), flags.Serve(t.Context(), nil, nil)} {
		assert.ErrorContains(t, err, "call Flags.Config first")
	}
	base := raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: "127.0.0.1:1", Registerer: prometheus.NewRegistry()}
	assert.Equal(t, "the registry", assert.Must(flags.Config(base)).Registerer, base.Registerer)
}
