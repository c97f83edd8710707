package apphost

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestAnExplanationSaysThatAgentsAreLeftOut(t *testing.T) {
	f := newFixture(t, nil)
	defer f.lead()()
	f.register(app("a", "spark.dynamicAllocation.enabled", "false"))
	testutil.WaitUntil(t, "a subscription", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.mesos["a"] != nil
	})
	offers := make([]mesos.Offer, 5001)
	for i := range offers {
		offers[i].ID.Value, offers[i].AgentID.Value = strconv.Itoa(i), strconv.Itoa(i)
	}
	f.mesos["a"].Offer(offers...)
	testutil.WaitUntil(t, "the explanation", func() bool {
		p, err := f.Explain("a")
		f.do(err)
		return p.Agents == 5000 && strings.HasSuffix(p.Reason, "; some agents may not be counted")
	})
}

func TestAnExplanationNamesTheApplicationsOwnObstacles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		f.register(app("a", "spark.dynamicAllocation.enabled", "false", "spark.cores.max", "1"))
		reason := func(h *Host) string { return assert.Must(h.Explain("a")).Reason }
		other := assert.Must(New(f.cfg))
		assert.Contains(t, reason(other), "has not started scheduling")
		a, _ := f.state.App("a")
		shortage, _ := other.Shortage(a)
		assert.Equal(t, "the shortage on a node that has not led", shortage, nil)
		defer f.lead()()
		time.Sleep(time.Second)
		f.offer("a", "o1")
		time.Sleep(time.Second)
		assert.Contains(t, reason(f.Host), "spark.cores.max=1 is reached")
		f.do(f.Stop(t.Context(), "a", "", propose.Request{}))
		assert.Equal(t, "the reason after Stop", reason(other), "")
	})
	assert.Elements(t, "the obstacles", appObstacles(backend.Status{LeaderStatus: backend.LeaderStatus{Subscribed: true}},
		&backend.Shortage{MaxGPUs: true}, &backend.Settings{MaxGPUs: 2}), []string{"spark.mesos.gpus.max=2 is reached"})
}
