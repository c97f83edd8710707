package host

import (
	"strconv"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
)

func TestAnExplanationSaysThatAgentsAreLeftOut(t *testing.T) {
	f := newFixture(t, nil)
	defer f.lead()()
	f.register(app("a", "spark.dynamicAllocation.enabled", "false"))
	wait.Until(t, "a subscription", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.mesos["a"] != nil
	})
	offers := make([]mesos.Offer, 5001)
	for i := range offers {
		offers[i].ID.Value, offers[i].AgentID.Value = strconv.Itoa(i), strconv.Itoa(i)
	}
	f.mesos["a"].Offer(offers...)
	wait.Until(t, "the explanation", func() bool {
		p, err := f.Explain("a")
		f.do(err)
		return p.Agents == 5000 && strings.HasSuffix(p.Reason, "; some agents may not be counted")
	})
}
