package bench_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// etcdCommand returns the command line of member i of three, with Debian's etcd-server and its default timers.
func etcdCommand(t *testing.T, i int, peers, clients []string) []string {
	program := fixture.Require(t, func() (string, error) {
		path, err := exec.LookPath("etcd")
		if err != nil {
			return "", &fixture.UnavailableError{Name: "etcd", Missing: "no etcd", Remedy: "apt-get install etcd-server"}
		}
		return path, nil
	})
	peer, client := "http://"+peers[i], "http://"+clients[i]
	return []string{
		program, "--name", fmt.Sprint(i), "--data-dir", t.TempDir(), "--logger", "zap", "--log-level", "error",
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-client-urls", client, "--advertise-client-urls", client,
		"--initial-cluster", fmt.Sprintf("0=http://%s,1=http://%s,2=http://%s", peers[0], peers[1], peers[2]),
	}
}

// startEtcd starts three members with a delay for each sync, and returns the URL of the leader.
func startEtcd(t *testing.T, delay time.Duration) (leader string, pids []int) {
	return three(t, func(i int, peers, clients []string) int {
		return run(t, nil, slices.Concat(fixture.SlowSyncs(delay), etcdCommand(t, i, peers, clients))...)
	}, etcdLeads)
}

func etcdLeads(url string) bool {
	var status struct {
		Header struct {
			Member string `json:"member_id"`
		}
		Leader string
	}
	r, err := http.Post(url+"/v3/maintenance/status", "application/json", strings.NewReader("{}"))
	if err != nil {
		return false
	}
	defer r.Body.Close()
	return json.NewDecoder(r.Body).Decode(&status) == nil && status.Leader != "" && status.Leader == status.Header.Member
}

// etcdAccepts returns once a member has accepted a write. etcd doesn't resend a write to a new leader, but lets it time out
// after seconds. So this sends another one every 25 ms.
func etcdAccepts(t *testing.T, url string) {
	var writes sync.WaitGroup
	defer writes.Wait()
	ctx, accepted := context.WithCancel(t.Context())
	defer accepted()
	until(t, "a write to etcd", func() bool {
		writes.Go(func() {
			put, _ := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/kv/put", strings.NewReader(`{"key":"aw=="}`))
			if r, err := http.DefaultClient.Do(put); err == nil {
				r.Body.Close()
				if r.StatusCode == http.StatusOK {
					accepted()
				}
			}
		})
		time.Sleep(5 * time.Millisecond)
		return ctx.Err() != nil
	})
}

// etcdFailover starts etcd with slow syncs, and describes how to kill its leader.
func etcdFailover(t *testing.T, sync time.Duration) failover {
	var commands [][]string
	var urls []string
	_, pids := three(t, func(i int, peers, clients []string) int {
		commands = append(commands, slices.Concat(fixture.SlowSyncs(sync), etcdCommand(t, i, peers, clients)))
		urls = append(urls, "http://"+clients[i])
		return run(t, nil, commands[i]...)
	}, etcdLeads)
	return failover{
		leader: func() (leader int) {
			for _, url := range urls {
				etcdAccepts(t, url)
			}
			until(t, "etcd's leader", func() bool {
				leader = slices.IndexFunc(urls, etcdLeads)
				return leader >= 0
			})
			return leader
		},
		accept: func(i int) { etcdAccepts(t, urls[i]) },
		fail:   func(i int) error { return kill(pids[i]) },
		repair: func(i int) error {
			pids[i] = run(t, nil, commands[i]...)
			return nil
		},
	}
}
