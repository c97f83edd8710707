//go:build linux

package kubernetes

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const (
	ledgerDir    = "examples/library/ledger"
	ledgerPort   = 8301
	metricsToken = "the-token-of-prometheus"
	clientToken  = "the-token-of-a-shop"
)

type ledger struct{ *app }

// step is a part of a test, after which the ledger must serve.
type step struct {
	what string
	do   func(ledger)
}

// hurry saves minutes in the tests in which no rollout is meant to halt.
var hurry = step{"remove the pause between pods", func(l ledger) { l.edit("ledger.yaml", `minReadySeconds: \d+`, "minReadySeconds: 0") }}

func TestRealKubernetesLosesNoDepositOfTheLedger(t *testing.T) {
	testLedger(t, nil, hurry,
		step{"scrape the metrics", ledger.checkMetrics},
		step{"upgrade one pod at a time", ledger.upgradeRolling},
		step{"upgrade with all pods stopped", ledger.upgradeStopped},
		step{"scale to five pods", ledger.scaleUp},
		step{"delete a volume", ledger.loseVolume},
		step{"scale to three pods", ledger.scaleDown},
		step{"scale to four pods with a kept volume", ledger.scaleUpWithKeptVolume})
}

// testLedger starts the ledger with the tag 1, and takes the steps while clients deposit single cents, none of which may be lost.
func testLedger(t *testing.T, changed *change, steps ...step) {
	inCluster(t, ledgerDir, changed, func(c *cluster) {
		l := ledger{c.newApp("ledger", ledgerDir+"/kubernetes", map[string]string{
			"operators": "admin:" + operatorToken + "\n",
			"clients":   "shop:" + clientToken + "\n",
			"metrics":   "prometheus:" + metricsToken + "\n",
		})}
		l.step("start")
		l.addRelease("1", l.Executable)
		l.apply()
		l.awaitCluster(3)
		l.awaitBudget()

		deposits := l.startDeposits("alice", 1)
		for _, step := range steps {
			l.step(step.what)
			step.do(l)
			deposits.awaitProgress()
		}

		l.step("check the balance")
		l.checkBalance("alice", deposits.finish())
	})
}

// startDeposits keeps paying into an account, and returns once that works.
func (l ledger) startDeposits(account string, cents int) *load {
	client, url := l.serviceClient("ledger-client", ledgerPort)
	deposits := l.startLoad(func(ctx context.Context, key string) error {
		header := bearer(clientToken)
		header.Set("Idempotency-Key", account+"-"+key)
		_, err := send(ctx, client, http.MethodPost, url+"/deposits", header, object{"Account": account, "Cents": cents})
		return err
	})
	deposits.awaitProgress()
	return deposits
}

// checkBalance checks that all nodes have the same state, with that balance.
func (l ledger) checkBalance(account string, want int64) {
	l.command("verify")
	client, url := l.serviceClient("ledger-client", ledgerPort)
	var text string
	l.await("the balance", func() bool {
		var err error
		text, err = send(l.t.Context(), client, http.MethodGet, url+"/accounts/"+account, bearer(clientToken), nil)
		return err == nil
	})
	assert.Equal(l.t, "the balance of "+account, decode[struct{ Available int64 }](l.t, text).Available, want)
}

func (l ledger) upgradeRolling() {
	l.addRelease("2", l.Executable)
	l.rollOut("2")
}

// rollOut applies a tag, and waits for a healthy cluster of three pods that have it.
func (l ledger) rollOut(tag string) {
	l.setTag(tag)
	l.apply()
	l.awaitTag(tag, 2, 1, 0)
	l.awaitCluster(3)
}

// awaitTag waits until some pods are ready with a tag. Each gets its own time limit, because a whole rollout takes minutes.
func (l ledger) awaitTag(tag string, ordinals ...int) {
	for _, ordinal := range ordinals {
		l.await(l.podName(ordinal)+" to be ready with the tag "+tag, func() bool {
			p := l.pod(l.podName(ordinal))
			return p.image() == "ledger:"+tag && p.isReady()
		})
	}
}

func (l ledger) stopAll() {
	l.kubectl("scale", "statefulset/ledger", "--replicas=0")
	l.awaitRollout(0)
}

func (l ledger) upgradeStopped() {
	l.stopAll()
	l.inspectOffline("ledger:2")
	l.kubelet.removeImage("ledger:2") // no pod may start with it again
	l.addRelease("3", l.Executable)
	l.rollOut("3") // also restores the number of pods
}

// inspectOffline prints the state of a stopped node with offline.yaml.
func (l ledger) inspectOffline(image string) {
	l.edit("offline.yaml", `image: .*`, "image: "+image)
	l.kubectl("apply", "-f", "manifests/offline.yaml")
	var p pod
	l.await("the offline command", func() bool {
		p = l.pod("ledger-offline")
		return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed"
	})
	assert.Equal(l.t, "the phase of ledger-offline", p.Status.Phase, "Succeeded")
	assert.Contains(l.t, l.kubelet.logs(p), "alice")
	l.kubectl("delete", "-f", "manifests/offline.yaml")
}

func (l ledger) scaleUp() {
	l.scale(5)
	l.awaitCluster(5)
}

// loseVolume picks a pod that -peers lists, which must not found a cluster again.
func (l ledger) loseVolume() {
	l.replaceVolume(1)
	l.awaitCluster(5)
}

func (l ledger) scaleDown() {
	l.command("remove", l.host(4))
	l.command("remove", l.host(3))
	l.scale(3)
	l.awaitCluster(3)
}

func (l ledger) scaleUpWithKeptVolume() {
	l.scale(4)
	var p pod
	l.await("the removed node to answer", func() bool {
		if p = l.pod(l.podName(3)); p.Status.PodIP == "" {
			return false
		}
		_, err := l.get(p, ledgerPort, "/readyz", "")
		return statusOf(err) != 0
	})
	// No event shows that the node has stayed out for good. A node that returns would do so once the others can resolve its name.
	l.observe(dnsTTL+15*time.Second, func() {
		assert.Equal(l.t, "the removed node has been ready", l.kubelet.worker(p).wasReady.Load(), false)
	})
	l.awaitVoters(3)

	l.replaceVolume(3)
	l.awaitCluster(4)
}

// checkMetrics scrapes each pod as Prometheus would.
func (l ledger) checkMetrics() {
	for _, p := range l.pods() {
		metrics, err := l.get(p, ledgerPort, "/metrics", metricsToken)
		assert.NoError(l.t, err)
		assert.Contains(l.t, metrics, "ha_dispatcher_raftstore_", "go_goroutines", "process_resident_memory_bytes")
		_, err = l.get(p, ledgerPort, "/cluster/status", metricsToken)
		if status := statusOf(err); status != http.StatusUnauthorized && status != http.StatusForbidden {
			l.t.Fatalf("/cluster/status with the token for metrics: got the error %v, want a refusal", err)
		}
	}
}

// addRelease makes an image with that tag. A node knows its build by the hash of its executable, so the tag at the end of the file makes
// this another build.
func (l ledger) addRelease(tag, program string) {
	executable := l.path("ledger-" + tag)
	assert.NoError(l.t, os.WriteFile(executable, append(assert.Must(os.ReadFile(program)), tag...), 0o755))
	l.kubelet.addImage("ledger:"+tag, readImage(l.t, filepath.Join(l.Repository, ledgerDir, "Dockerfile"), executable))
}

func (l ledger) scale(replicas int) {
	l.edit("kustomization.yaml", `count: \d+`, fmt.Sprint("count: ", replicas))
	l.apply()
}

// replaceVolume deletes a pod's data. The claim goes away only with the pod, and the StatefulSet then creates both again.
func (l ledger) replaceVolume(ordinal int) {
	name := l.podName(ordinal)
	claimUID := func() string { return l.kubectl("get", "pvc", "data-"+name, "-o", "jsonpath={.metadata.uid}") }
	before := claimUID()
	l.kubectl("delete", "pvc", "data-"+name, "--wait=false")
	l.kubectl("delete", "pod", name)
	l.await(name+" to run again", func() bool { return l.pod(name).Status.Phase == "Running" })
	assert.Equal(l.t, name+" has its old claim", claimUID() == before, false)
}

// awaitCluster waits for the pods, and for a healthy cluster with one voter in each.
func (l ledger) awaitCluster(size int) {
	l.t.Helper()
	l.awaitRollout(size)
	l.awaitVoters(size)
}

// awaitVoters waits until "cluster status" succeeds, and then checks that the members are the first pods, and that all vote.
func (l ledger) awaitVoters(size int) {
	l.t.Helper()
	l.command("status", "-wait", "3m")
	text, err := l.get(l.pod(l.podName(0)), ledgerPort, "/cluster/status", operatorToken)
	assert.NoError(l.t, err)
	type member struct {
		ID    string
		Voter bool
	}
	got := decode[struct{ Members []member }](l.t, text).Members
	slices.SortFunc(got, func(a, b member) int { return strings.Compare(a.ID, b.ID) })
	var want []member
	for ordinal := range size {
		want = append(want, member{l.host(ordinal), true})
	}
	assert.Elements(l.t, "the members", got, want)
}

// command is tryCommand for a command that must succeed.
func (l ledger) command(name string, args ...string) {
	l.t.Helper()
	if out, err := l.tryCommand(name, args...); err != nil {
		l.t.Fatalf("ledger cluster %s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

// tryCommand runs "ledger cluster" in the first pod, against the pods that every size has.
func (l ledger) tryCommand(name string, args ...string) (output string, err error) {
	var servers []string
	for ordinal := range 3 {
		servers = append(servers, fmt.Sprintf("https://%s:%d", l.host(ordinal), ledgerPort))
	}
	argv := []string{
		"/ledger", "cluster", name, "-server", strings.Join(servers, ","),
		"-tls-ca", "/etc/ledger/tls/ca.crt", "-token-file", "/etc/ledger/tokens/operators",
	}
	return l.kubelet.exec(l.t.Context(), l.pod(l.podName(0)), append(argv, args...)...)
}
