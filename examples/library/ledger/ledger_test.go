package main

import (
	"os"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTypes(t *testing.T) { storetest.CheckTypes(t, "testdata/types.json", base, kinds.Apply) }

func TestAHoldTimesOutAlthoughTheLeaderDies(t *testing.T) {
	tune := func(cfg *raftstore.Config) { cfg.Version, cfg.Setup = base.Version, base.Setup }
	c := storetest.Replicate(t, kinds.Apply, storetest.Options{Tune: tune, RestartFromSnapshots: true})
	node := c.Leader().Inside()
	if _, err := deposit.Do(c.Ctx(), node, depositArgs{Account: "alice", Cents: 700}); err != nil {
		t.Fatal(err)
	}
	if _, err := reserve.Do(c.Ctx(), node, reserveArgs{hold: hold{"alice", "bob", 300}, Seconds: 1}); err != nil {
		t.Fatal(err)
	}
	c.Leader().Crash()

	refunded := func(l *ledger) bool { return l.LastHold == 1 && l.Accounts["alice"].Available == 700 }
	if err := c.Leader().Inside().Wait(c.Ctx(), refunded); err != nil {
		t.Fatal(err)
	}
	c.Same()
}

func TestTheProgramHasAtMost60LinesBesidesItsLogic(t *testing.T) {
	program, err := os.ReadFile("main.go")
	if lines := strings.Count(string(program), "\n"); err != nil || lines > 60 {
		t.Errorf("main.go has %d lines (%v), want at most 60", lines, err)
	}
}
