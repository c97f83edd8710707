package node_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestRequestsWithATokenNameTheNodesThatAreMissing(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	cfg := single(t)
	cfg.Peers = append(cfg.Peers, node.Peer{ID: "n2", Raft: "n2"}, node.Peer{ID: "n3", Raft: "n3"})
	requireTokens(&cfg, tokens(t))
	n := start(t, cfg)
	var requests sync.WaitGroup // each waits for a leader until it times out
	defer requests.Wait()
	for name, secret := range map[string]string{"file": token, "cluster": api.TokenPrefix + token} {
		for _, route := range []string{"POST /v1/submissions/create", "POST /v1/submissions/kill/a", "GET /v1/drivers"} {
			requests.Go(func() {
				t.Run(name+" "+route, func(t *testing.T) {
					method, path, _ := strings.Cut(route, " ")
					testutil.WaitUntil(t, "the name of a missing node", func() bool {
						req, err := http.NewRequestWithContext(t.Context(), method, n.RESTURL()+path, strings.NewReader(create))
						assert.NoError(t, err)
						req.Header.Set("Authorization", "Bearer "+secret)
						req.Header.Set("Idempotency-Key", "key")
						req.Close = true
						reply, err := http.DefaultClient.Do(req)
						assert.NoError(t, err)
						defer reply.Body.Close()
						body, err := io.ReadAll(reply.Body)
						assert.NoError(t, err)
						return strings.Contains(string(body), "does not answer")
					})
				})
			})
		}
	}
}

func TestASoleFounderYieldsToItsOldMembersUnlessItHasWork(t *testing.T) {
	for _, hasWork := range []bool{false, true} {
		t.Run(fmt.Sprint(hasWork), func(t *testing.T) {
			t.Parallel()
			old := storetest.New(t, node.EmptyMachine, storetest.Options{Nodes: 2})
			old.Leader()
			old.Applied()
			for _, n := range old.Nodes {
				n.Crash()
			}
			cfg := single(t)
			cfg.Transport = old.Network.Node("n1")
			n := start(t, cfg)
			testutil.WaitUntil(t, "the node's own commands", func() bool { return n.State().View().Index() > 0 })
			if hasWork {
				_, err := n.Service().CreateToken(t.Context(), &fsm.Token{Name: "ann", Role: "submit"}, 0)
				assert.NoError(t, err)
			}
			old.Nodes[1].Start()
			testutil.WaitUntil(t, "a call", func() bool { return strings.Contains(n.Store().Status().Members[0].Warning, "keeps calling") })
			if _, checks := n.Ready(t.Context()); strings.Contains(fmt.Sprint(checks), raftstore.ErrNotAdmitted.Error()) == hasWork {
				t.Errorf("got %v", checks)
			}
		})
	}
}
