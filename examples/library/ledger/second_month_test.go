package main

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"example.com/library/ledger/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// calendar is a cluster whose clocks the test moves. The time starts on 1 January 2000.
type calendar struct {
	*storetest.Cluster[*raftstore.Node[ledger]]
	t     *testing.T
	ahead atomic.Int64 // a time.Duration
}

func newCalendar(t *testing.T) *calendar {
	c := &calendar{t: t}
	c.Cluster = storetest.Replicate(t, kinds.Apply, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Version, cfg.Setup = base.Version, base.Setup
		cfg.BackgroundSnapshots = base.BackgroundSnapshots
		cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }
	}})
	return c
}

// goTo moves the clocks to a time, and waits until the leader has looked at its timers.
func (c *calendar) goTo(month time.Month, day, hour int) {
	c.ahead.Store(int64(time.Until(time.Date(2000, month, day, hour, 0, 0, 0, time.UTC))))
	time.Sleep(61 * time.Second)
}

func (c *calendar) subscribe(account string) {
	_, err := deposit.Do(c.Ctx(), c.Leader().Inside(), api.DepositArgs{Account: account, Cents: 10_000})
	must(c.t, err)
	_, err = subscribe.Do(c.Ctx(), c.Leader().Inside(), api.SubscribeArgs{Account: account})
	must(c.t, err)
}

func (c *calendar) wantFees(account string, want ...string) {
	c.t.Helper()
	var got []string
	must(c.t, c.Leader().Inside().Read(c.Ctx(), func(l *ledger) {
		for key, change := range l.Bookings.Prefix(account).All() {
			if change.Invoice != "" {
				got = append(got, key.At.Format("2 January 15:00"))
			}
		}
	}))
	if !slices.Equal(got, want) {
		c.t.Fatalf("the fees were booked on %q, want %q", got, want)
	}
}

func TestAFeeKeepsItsDateAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCalendar(t)
		c.subscribe("alice")
		for _, n := range c.Nodes {
			n.Stop()
		}
		c.goTo(time.January, 11, 0)
		for _, n := range c.Nodes {
			n.Start()
		}
		if lag := time.Now().Add(time.Duration(c.ahead.Load())).Sub(c.Leader().Inside().Now()); lag < 9*24*time.Hour {
			t.Fatalf("the log time is %v behind, want the length of the outage", lag)
		}
		c.goTo(time.January, 31, 23)
		c.wantFees("alice")
		c.goTo(time.February, 1, 0)
		c.wantFees("alice", "1 February 00:00")
		c.goTo(time.March, 1, 0)
		c.wantFees("alice", "1 February 00:00", "1 March 00:00")
	})
}

func TestALateFeeDoesNotDelayTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCalendar(t)
		c.subscribe("alice")
		c.goTo(time.February, 3, 12)
		c.goTo(time.March, 1, 0)
		c.wantFees("alice", "3 February 12:00", "1 March 00:00")
	})
}

func TestNobodyIsChargedTwiceAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCalendar(t)
		var mu sync.Mutex
		deliveries := map[string]int{} // of fees, by the key on which a receiver would recognize a repetition
		for _, n := range c.Nodes {
			go webhooks.Run(t.Context(), n.Inside(), func(_ context.Context, m outbox.Message[api.Booking]) error {
				mu.Lock()
				defer mu.Unlock()
				if m.Body.Value.Available < 0 {
					deliveries[receiverKey(m)]++
				}
				return nil
			}, outbox.Options{})
		}
		const customers = 30
		for i := range customers {
			c.subscribe(fmt.Sprint("customer-", i))
		}
		var backup bytes.Buffer
		must(t, c.Leader().Store().SaveSnapshot(c.Ctx(), &backup))
		c.goTo(time.February, 2, 0)
		must(t, c.Leader().Store().RestoreSnapshot(c.Ctx(), &backup))
		plan, err := c.Leader().Store().PlanResume(c.Ctx())
		must(t, err)
		must(t, c.Leader().Store().Resume(c.Ctx(), plan.Pause)) // the operator drops nothing
		c.goTo(time.February, 3, 0)
		mu.Lock()
		defer mu.Unlock()
		for i := range customers {
			if key := fmt.Sprintf("customer-%d/2000-02", i); deliveries[key] != 2 || len(deliveries) != customers {
				t.Fatalf("the receiver has got %v, want one key for each customer, such as %s, and each key twice", deliveries, key)
			}
		}
	})
}

func TestTheWebhookGetsAFeesInvoiceAsItsKey(t *testing.T) {
	const invoice = "alice/2000-02"
	r := newReceiver(t)
	*webhook = r.URL
	t.Cleanup(func() { *webhook = "" })
	fee := api.Booking{Value: api.Change{Available: -monthlyFeeCents, Invoice: invoice}}
	for _, id := range []string{"before a restore", "after it"} {
		_ = post(t.Context(), outbox.Message[api.Booking]{ID: id, Body: fee}) // the receiver refuses each key once
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deliveries[invoice] != 2 {
		t.Errorf("the receiver has got the keys %v, want %s twice", r.deliveries, invoice)
	}
}

// filesWith returns the files below the directories that contain a text.
func filesWith(t *testing.T, text string, dirs ...string) (found []string) {
	for _, dir := range dirs {
		must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			content, err := os.ReadFile(path)
			if bytes.Contains(content, []byte(text)) {
				found = append(found, path)
			}
			return err
		}))
	}
	return found
}

// This follows the runbook "Erase a customer".
func TestAnErasedCustomerIsInNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const zelda = "zelda@example.org"
		c := newCalendar(t)
		_, err := subscribe.DoWithKey(c.Ctx(), c.Leader().Inside(), "1", api.SubscribeArgs{Account: zelda})
		must(t, err)
		_, err = deposit.DoWithKey(c.Ctx(), c.Leader().Inside(), "2", api.DepositArgs{Account: zelda, Cents: monthlyFeeCents})
		must(t, err)
		var dirs []string
		for _, n := range c.Nodes { // each process leaves its last results behind, and a snapshot
			n.Stop()
			n.Start()
			dirs = append(dirs, n.Dir)
		}
		if _, err = erase.Do(c.Ctx(), c.Leader().Inside(), zelda); err == nil {
			t.Fatal("an account with money was erased")
		}
		c.goTo(time.February, 1, 0)
		_, err = erase.DoWithKey(c.Ctx(), c.Leader().Inside(), "3", zelda)
		must(t, err)
		if len(filesWith(t, zelda, dirs...)) < 2*len(dirs) {
			t.Fatal("the search does not find the address in each node's log and snapshots")
		}

		c.goTo(time.February, 2, 1)
		_, err = c.Nodes[1].Store().Purge(c.Ctx())
		must(t, err)
		var backup bytes.Buffer
		must(t, c.Nodes[0].Store().SaveSnapshot(c.Ctx(), &backup))
		for _, n := range c.Nodes {
			n.Crash()
		}
		if found := filesWith(t, zelda, dirs...); found != nil || strings.Contains(backup.String(), zelda) {
			t.Errorf("the address is still in a new backup, or in %q", found)
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.subscribe("alice")
		c.Same()
	})
}

// This follows the runbooks "Rescue a service whose apply panics" and "Go back in time without repeating effects".
func TestAnOperatorRescuesTheServiceWithTheSameProgram(t *testing.T) {
	d := deploy(t, build(t,
		"func main() {", `var tag = raftstore.Register(&kinds, "tag", func(l *ledger, name string) (int, error) {
				delete(l.Accounts, "alice")
				map[string]int(nil)[name]++
				return 0, nil
			})
			func main() {`,
		"httpapi.Query(", `httpapi.Kind("tag", tag), httpapi.Query(`), "n1", "n2", "n3")
	ids := []string{"n1", "n2", "n3"}
	peers := fmt.Sprintf("n1=%s,n2=%s,n3=%s", d.nodes["n1"].raft, d.nodes["n2"].raft, d.nodes["n3"].raft)
	startAll := func() {
		for _, id := range ids {
			d.start(id, "-peers", peers, "-backup-dir", "backups")
		}
	}
	startAll()
	d.operate("n1", "status")
	d.operate("n1", "pause")
	d.request("n2", "POST /deposits", "1", `{"Account": "alice", "Cents": 700}`, `"Available":700`)
	d.operate("n1", "transfer", "n1")
	d.stop("n3", syscall.SIGKILL) // so its log lacks the command
	d.request("n1", "POST /tag", "2", `"gold"`, "EOF")
	rescue := func(code int, id, want string) {
		if out := d.run(code, "recover", "-data-dir", id, "-encryption-key-file", "keys", "-skip-panics", "-yes"); !strings.Contains(out, want) {
			t.Errorf("recover prints\n%s\nwant %s in it", out, want)
		}
	}
	for _, id := range ids[:2] {
		d.stop(id, syscall.SIGKILL) // a node stays up if it never learns that the command is committed
		rescue(0, id, `"commandKind":"tag"`)
	}
	rescue(1, "n3", "start it empty")
	must(t, os.RemoveAll(filepath.Join(d.dir, "n3")))

	startAll()
	d.request("n3", "POST /tag", "2", `"gold"`, "an operator has left it out")
	d.request("n2", "POST /tag", "3", `"silver"`, "switched this kind of command off")
	d.request("n3", "GET /accounts/alice", "", "", `"Available":700`)
	d.request("n1", "GET /metrics", "", "", `ha_dispatcher_raftstore_outbox_messages{node="n1",outbox="webhook"} 1`)
	d.request("n3", "GET /metrics", "", "", `ha_dispatcher_raftstore_route_refusals_total{code="rejected",node="n3",route="tag"} 1`)
	if out := d.operateWithCode(2, "n1", "resume"); !strings.Contains(out, "alice") {
		t.Errorf("resume prints\n%s\nwant the waiting webhook in it", out)
	}
	d.operate("n1", "backup", "now.backup")
	if out := d.run(0, "state", "now.backup", "-encryption-key-file", "keys"); !strings.Contains(out, `"key": "alice"`) {
		t.Errorf("state prints\n%s\nwant the waiting webhook in it", out)
	}
	d.webhook.want("alice")
	d.operate("n2", "resume", "-yes")
	d.operate("n1", "status")
	d.webhook.want("alice", 700)
	must(t, os.MkdirAll(filepath.Join(d.dir, "backups"), 0o700))
	must(t, os.Rename(filepath.Join(d.dir, "now.backup"), filepath.Join(d.dir, "backups", "now.backup")))
	if out := d.operate("n2", "purge", "-yes"); !strings.Contains(out, "n3: purged") || !strings.Contains(out, "backups/now.backup") {
		t.Errorf("purge prints\n%s\nwant each node and its backups", out)
	}
}
