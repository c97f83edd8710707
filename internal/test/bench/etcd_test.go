package bench_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// etcdCommand returns the command line of member i of three, with etcd's default timers and syncs.
func etcdCommand(t *testing.T, i int, peers, clients []string) []string {
	program := fixture.Require(t, func() (string, error) { return fixture.Etcd(t.Context()) })
	peer, client := "http://"+peers[i], "http://"+clients[i]
	return []string{
		program, "--name", fmt.Sprint(i), "--data-dir", t.TempDir(), "--log-level", "error",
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

type etcdStatus struct {
	Header struct {
		Member string `json:"member_id"`
	}
	Leader, Version string
}

func askEtcd(url string) (status etcdStatus, err error) {
	r, err := http.Post(url+"/v3/maintenance/status", "application/json", strings.NewReader("{}"))
	if err != nil {
		return status, err
	}
	defer r.Body.Close()
	err = json.NewDecoder(r.Body).Decode(&status)
	return status, err
}

func etcdLeads(url string) bool {
	status, err := askEtcd(url)
	return err == nil && status.Leader != "" && status.Leader == status.Header.Member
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
	first, pids := three(t, func(i int, peers, clients []string) int {
		commands = append(commands, slices.Concat(fixture.SlowSyncs(sync), etcdCommand(t, i, peers, clients)))
		urls = append(urls, "http://"+clients[i])
		return run(t, nil, commands[i]...)
	}, etcdLeads)
	return failover{
		versions: []string{etcdVersion(t, first)},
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
