package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"example.com/library/ledger/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTypes(t *testing.T) { storetest.CheckTypes(t, "testdata/types.json", base, kinds.Apply) }

func TestAHoldTimesOutAlthoughTheLeaderDies(t *testing.T) {
	tune := func(cfg *raftstore.Config) { cfg.Version, cfg.Setup = base.Version, base.Setup }
	c := storetest.Replicate(t, kinds.Apply, storetest.Options{Tune: tune, RestartFromSnapshots: true})
	node := c.Leader().Inside()
	if _, err := deposit.Do(c.Ctx(), node, api.DepositArgs{Account: "alice", Cents: 700}); err != nil {
		t.Fatal(err)
	}
	hold := api.Hold{From: "alice", To: "bob", Cents: 300}
	if _, err := reserve.Do(c.Ctx(), node, api.ReserveArgs{Hold: hold, Seconds: 1}); err != nil {
		t.Fatal(err)
	}
	c.Leader().Crash()

	refunded := func(l *ledger) bool { return l.LastHold == 1 && l.Accounts["alice"].Available == 700 }
	if err := c.Leader().Inside().Wait(c.Ctx(), refunded); err != nil {
		t.Fatal(err)
	}
	c.Same()
}

func TestAStatementHasOneAccountsBookingsBetweenTwoDates(t *testing.T) {
	var l ledger
	l.init()
	day := func(n int64) time.Time { return time.Date(2026, 1, int(n), 0, 0, 0, 0, time.UTC) }
	for n := int64(300); n > 0; n-- {
		for _, name := range []string{"al", "alice", "bob"} {
			l.book(name, n, 0, day(n))
		}
	}
	args := api.StatementArgs{Account: "alice", From: day(10), Until: day(260)}
	want := int64(10)
	for pages := 1; pages <= 3; pages++ {
		page, err := l.statement(args)
		if err != nil || (page.Next == nil) != (pages == 3) {
			t.Fatalf("page %d of 3 continues at %v (%v)", pages, page.Next, err)
		}
		for _, b := range page.Bookings {
			if b.Key.Account != "alice" || b.Value.Available != want {
				t.Fatalf("got %v, want alice's booking of day %d", b, want)
			}
			want++
		}
		args.After = page.Next
	}
	if want != 260 {
		t.Errorf("the statement ends before day %d, want 260", want)
	}
}

// This counts every line after the imports, even empty ones.
func TestTheServiceAndItsClientHaveAtMost80LinesBesidesTheLogic(t *testing.T) {
	lines := 0
	for _, name := range []string{"main.go", "deposit/main.go"} {
		source, err := os.ReadFile(name)
		must(t, err)
		lines += strings.Count(strings.SplitN(string(source), "\n)\n\n", 2)[1], "\n")
	}
	if lines > 80 {
		t.Errorf("they have %d lines, want at most 80", lines)
	}
}
