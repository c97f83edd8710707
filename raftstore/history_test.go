package raftstore_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

var clusterSeeds = flag.Int("cluster-seeds", 4, "how many histories TestAClusterSurvivesAnyHistory tries")

// Real nodes hold their own elections while system calls fail, the power goes off, the network splits and an
// operator uses the tools for stopped nodes. The seed fixes the steps, but not their timing.
func TestAClusterSurvivesAnyHistory(t *testing.T) {
	slow.Require(t)
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	for seed := range uint64(*clusterSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newCampaign(t, seed)
			for i := range 50 {
				if h.step(); i == 30 {
					h.recover()
				}
			}
			h.settle()
		})
	}
}

type campaign struct {
	*rand.Rand
	t        *testing.T
	c        *cluster
	members  []*node
	disks    map[*node]*diskfault.Disk
	proposed int
	kept     []string // acknowledged commands
}

func newCampaign(t *testing.T, seed uint64) *campaign {
	const timer = 100 * time.Millisecond
	h := &campaign{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, disks: make(map[*node]*diskfault.Disk)}
	h.c = newCluster(t, storetest.Options{Nodes: []int{3, 3, 5}[seed%3], Tune: func(cfg *raftstore.Config) {
		cfg.Profile = raftstore.Profile{Name: "quick", Heartbeat: timer, Election: timer, Lease: timer}
		cfg.LogStore, cfg.TrailingLogs = []raftstore.LogStore{raftstore.WAL, raftstore.Bolt}[seed%2], 1+seed%5
		cfg.VerifyInterval, cfg.DiskDeadline = timer, 5*time.Second
	}})
	h.members = h.c.Nodes
	for _, n := range h.members {
		h.disks[n] = diskfault.Watch(t, n.Dir)
		t.Cleanup(n.Crash)
	}
	h.c.Until("all nodes to vote", func() bool {
		return !slices.ContainsFunc(h.c.Leader().Store().Status().Members, func(m raftstore.Member) bool { return !m.Voter })
	})
	h.c.Applied()
	return h
}

func (h *campaign) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *campaign) faults() []diskfault.Fault {
	return append(slices.Repeat([]diskfault.Fault{diskfault.Works}, h.IntN(10)), diskfault.Tears)
}

func (h *campaign) stop(n *node) {
	n.Crash()
	h.disks[n].Plan()
	h.must(h.disks[n].LosePower())
}

func (h *campaign) start(n *node) {
	h.disks[n].Plan()
	n.Start()
}

func (h *campaign) step() {
	ctx, cancel := context.WithTimeout(h.t.Context(), 200*time.Millisecond)
	defer cancel()
	n, preferLeader := h.members[h.IntN(len(h.members))], h.IntN(2) == 0
	if i := slices.IndexFunc(h.members, func(n *node) bool { return n.Store().IsLeader() }); i >= 0 && preferLeader {
		n = h.members[i]
	}
	steps := []struct {
		name string
		do   func()
	}{
		{"a call fails", func() { h.disks[n].Plan(h.faults()...) }},
		{"the disk breaks", func() { h.disks[n].Break(h.faults()...) }},
		{"restart", func() { n.Crash(); h.start(n) }},
		{"power loss", func() { h.stop(n); h.inspect(n) }},
		{"isolation", func() { h.c.Network.Isolate(n.Addr) }},
		{"snapshot", func() { _ = n.Store().SaveSnapshot(ctx, io.Discard) }},
		{"handover", func() { _ = n.Store().Transfer(ctx, "") }},
		{"repairs", h.heal},
	}
	step := steps[min(h.IntN(len(steps)+2), len(steps)-1)]
	h.t.Logf("%s: %s; failed so far: %q", n.ID, step.name, slices.Compact(h.disks[n].Failures()))
	step.do()
	_ = n.Store().WaitLeader(ctx)
	for range h.IntN(5) {
		h.proposed++
		command := fmt.Sprint(h.proposed)
		if _, err := n.Store().Propose(ctx, []byte(command)); err == nil {
			h.kept = append(h.kept, command)
		}
	}
	for _, n := range h.c.Running() {
		if got := differing(n); got != "" {
			h.t.Fatalf("%s found that %s differs", n.ID, got)
		}
	}
}

// inspect checks that the tools see at least what a node had applied.
func (h *campaign) inspect(n *node) {
	_, err := raftstore.Inspect(n.Dir, "")
	h.must(err)
	exported := &list{}
	h.must(raftstore.ExportSnapshot(n.Dir, "", "", exported, io.Discard))
	for _, command := range n.Inside().all() {
		if slices.Contains(h.kept, string(command)) && !holds(exported, string(command)) {
			h.t.Fatalf("the export of %s lacks command %s", n.ID, command)
		}
	}
}

func holds(l *list, command string) bool {
	return slices.ContainsFunc(l.all(), func(c []byte) bool { return string(c) == command })
}

// recover runs RecoverPeers on three nodes, after an attempt that may fail.
func (h *campaign) recover() {
	for _, n := range h.members { // a leader is left with an entry that the others lack
		h.disks[n].Plan()
		h.c.Network.Isolate(n.Addr)
		_, _ = n.Store().ProposeLocal(h.c.Ctx(), []byte("uncommitted"))
	}
	for _, n := range h.members {
		h.stop(n)
	}
	if len(h.members) > 3 {
		h.members, h.kept = h.members[:3], nil // the first leader may lack what only one survivor has
	}
	for _, n := range h.members {
		before, err := raftstore.Inspect(n.Dir, "")
		h.must(err)
		h.t.Logf("recovering %+v", before)
		h.disks[n].Break(slices.Repeat([]diskfault.Fault{diskfault.Works}, h.IntN(50))...)
		_ = raftstore.RecoverPeers(n.Dir, "", &list{}, peersOf(h.members))
		h.stop(n)
		peers := peersOf(h.members)
		h.Shuffle(len(peers), reflect.Swapper(peers))
		h.must(raftstore.RecoverPeers(n.Dir, "", &list{}, peers))
	}
	h.c.Network.Heal()
	for _, i := range h.Perm(3)[:2] {
		h.start(h.members[i])
	}
	h.c.Leader()
}

func (h *campaign) heal() {
	h.c.Network.Heal()
	for _, n := range h.members {
		if err := n.Store().Err(); err != nil { // it may stop if it cannot write node.json
			h.t.Logf("%s has stopped: %v", n.ID, err)
			n.Crash()
		}
		h.start(n)
	}
}

// settle checks the states, also after a restart. It takes no snapshot, which could rescue a node that is stuck.
func (h *campaign) settle() {
	for range 2 {
		h.heal()
		h.c.Leader().Propose([]byte("last"))
		h.c.Applied()
		wantVerified(h.t, h.c, h.members[0], "ok"+strings.Repeat(", ok", len(h.members)-1))
		for _, n := range h.members {
			h.stop(n)
			for _, command := range h.kept {
				if !holds(n.Inside(), command) {
					h.t.Fatalf("%s lacks the acknowledged command %s: %s", n.ID, command, bytes.Join(n.Inside().all(), []byte(" ")))
				}
			}
		}
	}
}
