package operator_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// replicas starts nodes that all have the same -peers and -join, which list the first three.
type replicas struct {
	t          *testing.T
	raft, http [4]string
	tokenFile  string
}

func newReplicas(t *testing.T) *replicas {
	r := &replicas{t: t, tokenFile: writeFile(t, "ann:"+token)}
	for i := range r.raft {
		r.raft[i], r.http[i] = netutil.ReserveAddr(t), netutil.ReserveAddr(t)
	}
	return r
}

// configure returns the flags and the configuration of replica i.
func (r *replicas) configure(i int, dataDir string) (*operator.Flags, raftstore.Config) {
	flags, cfg, err := parse(r.t, fmt.Sprintf(
		"-node-id r%d -data-dir %s -raft-addr %s -http-addr %s -token-file %s -peers r0=%s,r1=%s,r2=%s -join http://%s",
		i, dataDir, r.raft[i], r.http[i], r.tokenFile, r.raft[0], r.raft[1], r.raft[2], strings.Join(r.http[:3], ",http://")))
	assert.NoError(r.t, err)
	return flags, cfg
}

// open opens replica i, without serving or joining.
func (r *replicas) open(i int, dataDir string) (*operator.Flags, *node) {
	flags, cfg := r.configure(i, dataDir)
	n := assert.Must(raftstore.Replicate(r.t.Context(), cfg, add))
	r.t.Cleanup(n.Crash)
	return flags, n
}

func awaitVoters(t *testing.T, n *node, want int) {
	t.Helper()
	testutil.WaitUntil(t, fmt.Sprint(want, " voters"), func() bool {
		voters := 0
		for _, m := range n.Status().Members {
			if m.Voter {
				voters++
			}
		}
		return voters == want
	})
}

func TestReplicasWithOneCommandLineFoundAndJoinACluster(t *testing.T) {
	t.Parallel()
	r := newReplicas(t)
	var dirs [4]string
	var nodes [4]*node
	for _, i := range []int{3, 2, 1, 0} {
		dirs[i] = t.TempDir()
		flags, n := r.open(i, dirs[i])
		nodes[i] = n
		go func() { _ = flags.Serve(t.Context(), n.Store, nil) }() // a failure shows in the number of voters
	}
	awaitVoters(t, nodes[0], 4)
	for _, i := range []int{3, 2} { // one that -peers lacks, and one that it lists
		remove := func() bool { return nodes[0].Remove(t.Context(), fmt.Sprint("r", i)) == nil }
		testutil.WaitUntil(t, "the removal", remove)
		nodes[i].Crash()

		flags, removed := r.open(i, dirs[i])
		assert.NoError(t, flags.Join(t.Context(), removed.Store))
		awaitVoters(t, nodes[0], 3)
		removed.Crash()

		flags, empty := r.open(i, t.TempDir())
		assert.NoError(t, flags.Join(t.Context(), empty.Store))
		awaitVoters(t, nodes[0], 4)
	}
}

func TestTheMembersInJoinNameTheCluster(t *testing.T) {
	s := newService(t, storetest.Options{})
	args := "-node-id n4 -data-dir d -raft-addr 127.0.0.1:1 -token-file " + s.tokenFile + " -join http://" + netutil.ReserveAddr(t)
	_, cfg, err := parse(t, args)
	assert.NoError(t, err)
	assert.Equal(t, "the cluster of a member that is down", assert.Must(cfg.FindCluster(t.Context())), "")
	_, cfg, err = parse(t, args+","+s.urls[s.Leader().ID])
	assert.NoError(t, err)
	assert.Equal(t, "the cluster", assert.Must(cfg.FindCluster(t.Context())), s.Leader().Store().Status().Cluster)

	otherToken := writeFile(t, "eve:fedcba9876543210")
	empty := httptest.NewServer(loggingHandler(t, s.Add().Store(), otherToken, io.Discard))
	defer empty.Close()
	_, cfg, err = parse(t, args+","+empty.URL+" -token-file "+otherToken)
	assert.NoError(t, err)
	assert.Equal(t, "the cluster of an empty node", assert.Must(cfg.FindCluster(t.Context())), "")
	_, cfg, err = parse(t, args+","+empty.URL+","+s.urls[s.Leader().ID]+" -token-file "+otherToken)
	assert.NoError(t, err)
	_, err = cfg.FindCluster(t.Context())
	assert.ErrorContains(t, err, "token is missing or wrong")
}

func TestANodeWithJoinNeedsACertificateForItsID(t *testing.T) {
	files := storetest.NewAuthority(t).Issue(t.TempDir(), "other")
	_, cfg, err := parse(t, fmt.Sprintf(
		"-node-id n4 -data-dir %s -raft-addr %s -token-file %s -join https://%s -tls-cert %s -tls-key %s -tls-ca %s",
		t.TempDir(), netutil.ReserveAddr(t), writeFile(t, "ann:"+token), netutil.ReserveAddr(t), files.CertFile, files.KeyFile, files.CAFile))
	assert.NoError(t, err)
	_, err = raftstore.Replicate(t.Context(), cfg, add)
	assert.ErrorContains(t, err, `not for node "n4"`)
}

func TestAListedNodeFoundsNothingIfJoinLeadsToACluster(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	flags, cfg, err := parse(t, fmt.Sprintf("-node-id n4 -data-dir %s -token-file %s -peers n4=%s -join %s",
		t.TempDir(), s.tokenFile, netutil.ReserveAddr(t), s.urls[s.Leader().ID]))
	assert.NoError(t, err)
	n := assert.Must(raftstore.Replicate(t.Context(), cfg, add))
	defer n.Crash()
	assert.NoError(t, flags.Join(t.Context(), n.Store))
	assert.Equal(t, "the node's cluster", n.Status().Cluster, s.Leader().Store().Status().Cluster)
}

// joinThrough calls Join for a new node whose requests to join go to post. Its other requests go to the leader.
func joinThrough(s *service, more string, post func(w http.ResponseWriter, r *http.Request, self raftstore.Peer)) error {
	self := raftstore.Peer{ID: "n4", Addr: netutil.ReserveAddr(s.t)}
	leader := s.handler(s.Leader())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			post(w, r, self)
		} else {
			leader.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	flags, cfg, err := parse(s.t, fmt.Sprintf("-node-id n4 -data-dir %s -raft-addr %s -token-file %s -join %s %s",
		s.t.TempDir(), self.Addr, s.tokenFile, server.URL, more))
	assert.NoError(s.t, err)
	n := assert.Must(raftstore.Replicate(s.t.Context(), cfg, add))
	defer n.Crash()
	return flags.Join(s.t.Context(), n.Store)
}

func TestAReplicaAsksAgainIfItsNameDoesNotResolveYet(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	var asked atomic.Bool
	assert.NoError(t, joinThrough(s, "-peers n1="+s.Nodes[0].Addr, func(w http.ResponseWriter, r *http.Request, _ raftstore.Peer) {
		if asked.Swap(true) {
			s.handler(s.Nodes[0]).ServeHTTP(w, r)
		} else {
			http.Error(w, `{"error": "no such host", "outcome": "not executed"}`, http.StatusConflict)
		}
	}))
}

func TestANodeThatIsRemovedWhileItJoinsDoesNotAskAgain(t *testing.T) {
	s := newService(t, storetest.Options{TCP: true})
	var requests atomic.Int32
	err := joinThrough(s, "", func(w http.ResponseWriter, _ *http.Request, self raftstore.Peer) {
		member := s.Nodes[0].Store()
		if requests.Add(1) == 1 {
			if err := raftstore.Retry(t.Context(), member, func() error { return member.Join(t.Context(), self, true) }); err != nil {
				t.Error(err)
			}
			if err := raftstore.Retry(t.Context(), member, func() error { return member.Remove(t.Context(), self.ID) }); err != nil {
				t.Error(err)
			}
			w.WriteHeader(http.StatusGatewayTimeout)
		}
	})
	assert.ErrorIs(t, "the join", err, raftstore.ErrRemoved)
	assert.Equal(t, "the requests to join", requests.Load(), 1)
}
