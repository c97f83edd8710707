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
)

type ledger struct{ *app }

func TestRealKubernetesLosesNoDepositOfTheLedger(t *testing.T) {
	inCluster(t, ledgerDir, func(c *cluster) {
		l := ledger{c.newApp("ledger", ledgerDir+"/kubernetes", map[string]string{
			"operators": "admin:" + operatorToken + "\n",
			"metrics":   "prometheus:" + metricsToken + "\n",
		})}
		l.step("start")
		l.addRelease("1")
		l.apply()
		l.awaitCluster(3)
		l.awaitBudget()
		l.checkMetrics()

		client, url := l.serviceClient("ledger-client", ledgerPort)
		deposits := l.startLoad(func(ctx context.Context, key string) error {
			header := http.Header{"Idempotency-Key": {key}}
			_, err := send(ctx, client, http.MethodPost, url+"/deposits", header, object{"Account": "alice", "Cents": 1})
			return err
		})
		deposits.awaitProgress()
		for _, step := range []struct {
			what string
			do   func()
		}{
			{"upgrade one pod at a time", l.upgradeRolling},
			{"upgrade with all pods stopped", l.upgradeStopped},
			{"scale to five pods", l.scaleUp},
			{"delete a volume", l.loseVolume},
			{"scale to three pods", l.scaleDown},
			{"scale to four pods with a kept volume", l.scaleUpWithKeptVolume},
		} {
			l.step(step.what)
			step.do()
			deposits.awaitProgress()
		}

		l.step("check the balance")
		acknowledged := deposits.finish()
		l.command("verify")
		var account string
		l.await("the balance", func() bool {
			var err error
			account, err = send(t.Context(), client, http.MethodGet, url+"/accounts/alice", nil, nil)
			return err == nil
		})
		assert.Equal(t, "the balance", decode[struct{ Available int64 }](t, account).Available, acknowledged)
	})
}

func (l ledger) upgradeRolling() {
	l.addRelease("2")
	l.setTag("2")
	l.apply()
	l.awaitCluster(3)
	l.checkImages("ledger:2")
}

func (l ledger) upgradeStopped() {
	l.kubectl("scale", "statefulset/ledger", "--replicas=0")
	l.awaitRollout(0)
	l.inspectOffline("ledger:2")
	l.kubelet.removeImage("ledger:2") // no pod may start with it again
	l.addRelease("3")
	l.setTag("3")
	l.apply() // also restores the number of pods
	l.awaitCluster(3)
	l.checkImages("ledger:3")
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
	end := time.Now().Add(dnsTTL + 15*time.Second)
	l.await("the names in DNS to expire", func() bool {
		assert.Equal(l.t, "the removed node has been ready", l.kubelet.worker(p).wasReady.Load(), false)
		return time.Now().After(end)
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
func (l ledger) addRelease(tag string) {
	executable := l.path("ledger-" + tag)
	assert.NoError(l.t, os.WriteFile(executable, append(assert.Must(os.ReadFile(l.Executable)), tag...), 0o755))
	l.kubelet.addImage("ledger:"+tag, readImage(l.t, filepath.Join(l.Repository, ledgerDir, "Dockerfile"), executable))
}

func (l ledger) checkImages(want string) {
	for _, p := range l.pods() {
		assert.Equal(l.t, "the image of "+p.Metadata.Name, p.Status.ContainerStatuses[0].Image, want)
	}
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

// command runs "ledger cluster" in the first pod, against the pods that every size has.
func (l ledger) command(name string, args ...string) {
	l.t.Helper()
	var servers []string
	for ordinal := range 3 {
		servers = append(servers, fmt.Sprintf("https://%s:%d", l.host(ordinal), ledgerPort))
	}
	argv := []string{
		"/ledger", "cluster", name, "-server", strings.Join(servers, ","),
		"-tls-ca", "/etc/ledger/tls/ca.crt", "-token-file", "/etc/ledger/tokens/operators",
	}
	if out, err := l.kubelet.exec(l.t.Context(), l.pod(l.podName(0)), append(argv, args...)...); err != nil {
		l.t.Fatalf("ledger cluster %s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}
