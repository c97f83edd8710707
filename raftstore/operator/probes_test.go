package operator_test

import (
	"flag"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A rollout stops the leader at the moment at which the node with the new disk is ready.
func TestANodeWithANewDiskIsReadyOnlyOnceTheLeaderCanBeStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, add, storetest.Options{Loopback: simnet.Loopback(t)})
		leader := c.Leader()
		assert.Must(leader.Inside().Do(c.Ctx(), 1))
		replaced, other := c.Others(leader)[0], c.Others(leader)[1]
		replaced.Crash()
		assert.NoError(t, os.RemoveAll(replaced.Dir))
		replaced.Start()
		h := loggingHandler(t, replaced.Store(), "", io.Discard)
		for serve(h, "GET /readyz", "", "").Code != http.StatusOK {
			assert.NoError(t, c.Ctx().Err())
			time.Sleep(time.Millisecond)
		}
		leader.Crash()
		assert.Equal(t, "the sum", assert.Must(other.Inside().Do(c.Ctx(), 1)), 2)
	})
}

func TestAVoteIsPendingUntilItIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, add, storetest.Options{Loopback: simnet.Loopback(t)})
		leader, added := c.Leader(), c.Add()
		peer := raftstore.Peer{ID: added.ID, Addr: added.Addr}
		assert.NoError(t, leader.Store().Join(c.Ctx(), peer, false))
		time.Sleep(time.Second)
		h := loggingHandler(t, added.Store(), "", io.Discard)
		assert.Equal(t, "the readiness of a non-voter", serve(h, "GET /readyz", "", "").Code, http.StatusOK)

		go func() { _ = leader.Store().Join(c.Ctx(), peer, true) }() // the loop below waits for the result
		for !added.Store().Status().Members[3].Voter {
			assert.NoError(t, c.Ctx().Err())
			time.Sleep(10 * time.Microsecond)
		}
		st := added.Store().Status()
		assert.Equal(t, "the commit index that the node knows", st.Commit, st.LastIndex-1)
		assert.Equal(t, "the vote is pending", st.VotePending, true)
		c.Until("the commit", func() bool { return !added.Store().Status().VotePending })
	})
}

func TestStatusWarnsIfScalingDownHasLeftNoVoterToSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, add, storetest.Options{Nodes: 5, Loopback: simnet.Loopback(t)})
		assert.Must(c.Leader().Inside().Do(c.Ctx(), 1))
		h := loggingHandler(t, c.Nodes[0].Store(), writeFile(t, "ann:"+token), io.Discard)
		status := func() string {
			time.Sleep(10 * time.Second)
			return serve(h, "GET /cluster/status", "Bearer "+token, "").Body.String()
		}
		c.Nodes[4].Crash()
		assert.NotContains(t, status(), "rolling restart")
		c.Nodes[3].Crash()
		assert.Contains(t, status(), "rolling restart", "cluster remove n4", "cluster remove n5")
		assert.NotContains(t, status(), "cluster remove n3")
		assert.NoError(t, c.Nodes[0].Store().Remove(c.Ctx(), "n5"))
		assert.NoError(t, c.Nodes[0].Store().Remove(c.Ctx(), "n4"))
		assert.NotContains(t, status(), "rolling restart")
	})
}

func TestAMetricsTokenReadsNothingElse(t *testing.T) {
	s := newService(t, storetest.Options{})
	const scraper = "fedcba9876543210"
	configure := func(file string) (*operator.Flags, error) {
		set := flag.NewFlagSet("", flag.ContinueOnError)
		flags := operator.NewFlags(set).WithMetricsToken()
		args := "-node-id n1 -data-dir d -peers n1=127.0.0.1:1 -token-file " + s.tokenFile + " -metrics-token-file " + file
		assert.NoError(t, set.Parse(strings.Fields(args)))
		_, err := flags.Config(raftstore.Config{})
		return flags, err
	}
	_, err := configure(writeFile(t, "prometheus:short"))
	assert.ErrorContains(t, err, "at least 16 characters")
	file := writeFile(t, "prometheus:"+scraper)
	h := assert.Must(assert.Must(configure(file)).Handler(s.Leader().Store()))
	for _, secret := range []string{scraper, token} {
		assert.Equal(t, "the status of /metrics", serve(h, "GET /metrics", "Bearer "+secret, "").Code, http.StatusOK)
	}
	for _, route := range []string{"GET /cluster/status", "GET /cluster/backup", "DELETE /cluster/members/n2", "GET /metrics/x"} {
		w := serve(h, route, "Bearer "+scraper, "")
		assert.Equal(t, "the status of "+route, w.Code, http.StatusUnauthorized)
		assert.Contains(t, w.Body.String(), "can only read /metrics")
	}
	assert.NoError(t, os.WriteFile(file, []byte("prometheus:short"), 0o600))
	s.Until("the report of the unusable file", func() bool {
		return strings.Contains(serve(h, "GET /cluster/status", "Bearer "+token, "").Body.String(), "it keeps its old tokens")
	})
}

func TestMetricsShowMembersCertificatesAndTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := storetest.NewAuthority(t) // its certificates expire at 01:00 on the first day of virtual time
		secure := func(cfg *raftstore.Config) { cfg.TLS = ca.Issue(t.TempDir(), cfg.NodeID) }
		c := storetest.Replicate(t, add, storetest.Options{Loopback: simnet.Loopback(t), Tune: secure})
		assert.Must(c.Leader().Inside().Do(c.Ctx(), 1))
		program := prometheus.NewRegistry()
		cfg := operator.HandlerConfig{TokenFile: writeFile(t, "ann:"+token), Metrics: program}
		h := assert.Must(operator.NewHandler(c.Nodes[0].Store(), cfg))
		scrape := func() string {
			time.Sleep(10 * time.Second)
			w := serve(h, "GET /metrics", "Bearer "+token, "")
			assert.Equal(t, "the status of /metrics", w.Code, http.StatusOK)
			return w.Body.String()
		}
		c.Nodes[2].Crash()
		assert.Contains(t, scrape(), `healthy{member="n1"} 1`, `healthy{member="n2"} 1`, `healthy{member="n3"} 0`,
			`seconds{file="tls-cert"} 9.466884e+08`, `seconds{file="tls-ca"} 9.466884e+08`, "\ngo_goroutines ", "\nprocess_cpu_seconds_total ")

		program.MustRegister(collectors.NewGoCollector())
		assert.Equal(t, "the series of go_goroutines", strings.Count(scrape(), "\ngo_goroutines "), 1)

		c.Nodes[1].Crash()
		assert.Contains(t, scrape(), `healthy{member="n1"} 0`)
		assert.NotContains(t, scrape(), `healthy{member="n2"}`)
	})
}
