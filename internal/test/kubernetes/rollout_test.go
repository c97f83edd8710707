//go:build linux

package kubernetes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// bonus changes the logic without Since, but only for deposits of 100 cents or more. No recorded outcome shows that.
var bonus = &change{"ledger.go", "l.book(d.Account, d.Cents,", "l.book(d.Account, d.Cents+d.Cents/100,"}

func TestRealKubernetesHaltsARolloutAtANewPodThatDiffers(t *testing.T) {
	testLedger(t, bonus,
		step{"halt a rollout, and take it back", func(l ledger) {
			l.addRelease("bonus", l.Changed)
			large := l.haltRollout("bob")
			l.rollOut("1")
			l.checkBalance("bob", 100*large.finish())
		}},
		step{"halt a rollout, and finish it the simple way", func(l ledger) {
			acknowledged := l.haltRollout("carol").finish()
			l.stopAll()
			l.rollOut("bonus")
			l.checkBalance("carol", 100*acknowledged)
		}})
}

func TestRealKubernetesHaltsNoRolloutAtASupersededPod(t *testing.T) {
	testLedger(t, bonus, hurry,
		step{"roll out", func(l ledger) {
			l.addRelease("bonus", l.Changed)
			l.rollOutPastTheLastPod("bonus", "bob")
		}},
		step{"roll back", func(l ledger) { l.rollOutPastTheLastPod("1", "carol") }},
		step{"return to a release whose pods differ from the start", func(l ledger) {
			large := l.startDeposits("dave", 100)
			l.rollOut("bonus")
			large.finish()
		}})
}

func TestRealKubernetesEndsAWaitForAState(t *testing.T) {
	testLedger(t, nil, hurry,
		step{"end a wait with the old tag", func(l ledger) {
			l.upgradeKilled("2")
			l.observe(80*time.Second, func() { // longer than the liveness probe may fail
				for _, p := range l.pods() {
					assert.Equal(l.t, p.Metadata.Name+" is ready", p.isReady(), false)
					assert.Equal(l.t, "restarts of "+p.Metadata.Name, p.Status.ContainerStatuses[0].RestartCount, 0)
				}
			})
			l.rollOut("1")
		}},
		step{"end a wait with accept-new-logic", func(l ledger) {
			l.upgradeKilled("3")
			l.command("accept-new-logic", "-yes")
			l.awaitCluster(3)
		}})
}

// haltRollout applies the tag bonus during large deposits to an account, which it returns. The rollout must stop at its first pod.
func (l ledger) haltRollout(account string) *load {
	large, old := l.startDeposits(account, 100), l.pods()[:2]
	l.setTag("bonus")
	l.apply()
	l.awaitRefusal(2)
	l.await("the new pod to be unready", func() bool { return !l.pod(l.podName(2)).isReady() })
	l.observe(90*time.Second, func() { // minReadySeconds
		assert.Equal(l.t, "the new pod is ready", l.pod(l.podName(2)).isReady(), false)
		for _, p := range old {
			assert.Equal(l.t, "the metadata of "+p.Metadata.Name, l.pod(p.Metadata.Name).Metadata, p.Metadata)
		}
	})
	large.awaitProgress()
	l.awaitStatus("its build has made another state than the one in force")
	return large
}

// rollOutPastTheLastPod holds a rollout before pod 0, and after the switch makes that pod differ with large deposits to an account.
func (l ledger) rollOutPastTheLastPod(tag, account string) {
	partition := func(ordinal int) {
		l.kubectl("patch", "statefulset/ledger", "-p", fmt.Sprintf(`{"spec":{"updateStrategy":{"rollingUpdate":{"partition":%d}}}}`, ordinal))
	}
	partition(1)
	l.setTag(tag)
	l.apply()
	l.awaitTag(tag, 2, 1)
	l.await("a leader with the tag "+tag, func() bool {
		text, err := l.get(l.pod(l.podName(1)), ledgerPort, "/cluster/status", operatorToken)
		assert.NoError(l.t, err)
		leader := decode[struct{ Leader string }](l.t, text).Leader
		return leader == l.host(1) || leader == l.host(2)
	})
	large := l.startDeposits(account, 100)
	l.awaitRefusal(0)
	l.observe(15*time.Second, func() { assert.Equal(l.t, "the last old pod is ready", l.pod(l.podName(0)).isReady(), true) })
	partition(0)
	l.rollOut(tag)
	large.finish()
	l.command("verify")
}

// upgradeKilled upgrades the simple way, but the pods are killed before they can save their states. So the cluster waits.
func (l ledger) upgradeKilled(tag string) {
	l.kubelet.killsAtOnce.Store(true)
	l.stopAll()
	l.kubelet.killsAtOnce.Store(false)
	l.addRelease(tag, l.Executable)
	l.setTag(tag)
	l.apply()
	l.await("three running pods", func() bool {
		pods := l.pods()
		return len(pods) == 3 && pods[0].image() != "" && pods[1].image() != "" && pods[2].image() != ""
	})
	l.awaitStatus("it leads, but serves nothing")
}

// awaitRefusal waits until a pod refuses a read because its state differs.
func (l ledger) awaitRefusal(ordinal int) {
	l.await(l.podName(ordinal)+" to refuse reads", func() bool {
		p := l.pod(l.podName(ordinal))
		if p.image() == "" {
			return false
		}
		text, _ := l.get(p, ledgerPort, "/accounts/alice", clientToken) // a refusal is an error too
		return strings.Contains(text, raftstore.ErrStateDiffers.Error())
	})
}

// awaitStatus waits until "cluster status" fails with a text.
func (l ledger) awaitStatus(text string) {
	l.await("the status to say: "+text, func() bool {
		out, err := l.tryCommand("status")
		return err != nil && strings.Contains(out, text)
	})
}

// observe repeats a check for some time, because no event shows that Kubernetes will do nothing.
func (c *cluster) observe(period time.Duration, check func()) {
	end := time.Now().Add(period)
	c.await("the end of an observation", func() bool {
		check()
		return time.Now().After(end)
	})
}
