package node_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func clusterSeenWith(t *testing.T, n *node.Node, secret string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.RESTURL()+"/v1/cluster", nil)
	assert.NoError(t, err)
	req.Close = true
	req.Header.Set("Authorization", "Bearer "+secret)
	resp, err := http.DefaultClient.Do(req)
	assert.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	assert.NoError(t, err)
	return string(body)
}

func TestTheWarningAboutATokenOutlivesTheNodeThatServedIt(t *testing.T) {
	network, peers := &raftstore.MemNetwork{}, []node.Peer{{ID: "n1", Raft: "n1"}, {ID: "n2", Raft: "n2"}, {ID: "n3", Raft: "n3"}}
	var nodes []*node.Node
	for _, p := range peers {
		cfg := single(t)
		cfg.ID, cfg.RaftAddr = p.ID, p.Raft
		cfg.Peers = peers
		cfg.Transport = network
		requireTokens(&cfg, tokens(t))
		cfg.REST.Auth.AnonymousReads = true
		nodes = append(nodes, start(t, cfg))
	}
	served, other := nodes[0], nodes[1]
	testutil.WaitUntil(t, "the command set", func() bool { return served.Store().MinVersion() == fsm.CommandVersion })
	const day = 24 * time.Hour
	for name, left := range map[string]time.Duration{"nightly": day, "unused": day, "lasting": 40 * day} {
		hash := sha256.Sum256([]byte(api.TokenPrefix + name))
		_, err := propose.WithRetry(t.Context(), served.Store(), fsmpb.NumberCreateToken, propose.Stamp(time.Now().Add(-365*day), "", ""),
			&fsmpb.CreateToken{Token: &fsm.Token{Name: name, Role: "read", Hash: hash[:]}, ValidMs: left.Milliseconds()})
		assert.NoError(t, err)
	}
	testutil.WaitUntil(t, "the warning on another node", func() bool {
		clusterSeenWith(t, served, api.TokenPrefix+"lasting")
		clusterSeenWith(t, served, api.TokenPrefix+"nightly")
		return strings.Contains(clusterSeenWith(t, other, token), "nightly")
	})
	served.Crash()
	for url, want := range map[string]string{
		other.RESTURL() + "/v1/cluster": "expiringTokens",
		other.WebURL() + "/drivers":     "A token that is in use expires",
		other.WebURL() + "/metrics":     "\nha_dispatcher_tokens_expiring 1\n",
	} {
		if _, body := get(t, url); !strings.Contains(body, want) || strings.Contains(body, "nightly") {
			t.Errorf("%s: want %q without the token's name, got %s", url, want, body)
		}
	}
	testutil.WaitUntil(t, "the revocation", func() bool {
		return other.Service().RevokeToken(t.Context(), "nightly", dispatcher.Request{Key: "k"}) == nil
	})
	testutil.WaitUntil(t, "the end of the warning",
		func() bool { return !strings.Contains(clusterSeenWith(t, other, token), "expiringTokens") })
}

func TestExpiringTokensAreListedInTheOrderOfTheirEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startGuarded(t, func(*node.Config) {})
		for name, left := range map[string]time.Duration{"a": 2 * time.Hour, "b": 5 * time.Second, "c": time.Hour} {
			hash := sha256.Sum256([]byte(api.TokenPrefix + name))
			_, err := propose.WithRetry(t.Context(), n.Store(), fsmpb.NumberCreateToken, propose.Stamp(time.Now().Add(-1000*time.Hour), "", ""),
				&fsmpb.CreateToken{Token: &fsm.Token{Name: name, Role: "read", Hash: hash[:]}, ValidMs: left.Milliseconds()})
			assert.NoError(t, err)
			assert.Equal(t, "status", n.status("GET", n.RESTURL()+"/v1/files", api.TokenPrefix+name, ""), 200)
		}
		time.Sleep(10 * time.Second)
		var got []string
		for _, k := range assert.Must(n.clientOf(annsSecret).Cluster(t.Context())).ExpiringTokens {
			got = append(got, fmt.Sprint(k.Name, " ", k.Expired))
		}
		assert.Equal(t, "the tokens, and whether they have expired", strings.Join(got, ", "), "b true, c false, a false")
	})
}
