package raftstore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// kiosk is the state in replicate-kinds. The release traded twice: "early", before n2's snapshot, and "late".
type kiosk struct {
	Cents   int
	Sales   []kioskReceipt
	Refunds raftstore.Timers[raftstore.Command]
}

type kioskReceipt struct {
	Item  string
	Total int
	Date  time.Time
}

type kioskSale struct {
	raftstore.Dated
	Item  string
	Cents int
}

type kioskRefund struct {
	raftstore.Timed
	Item  string
	Cents int
	After time.Duration
}

var (
	kioskKinds raftstore.Kinds[kiosk]
	sell       = raftstore.Register(&kioskKinds, "sell", (*kiosk).sell)
	_          = raftstore.Register(&kioskKinds, "refund-later", (*kiosk).refundLater)

	errNoPrice = errors.New("no price")
)

func (s *kiosk) sell(a kioskSale) (kioskReceipt, error) {
	if a.Cents == 0 {
		return kioskReceipt{}, fmt.Errorf("%s: %w", a.Item, errNoPrice)
	}
	s.Cents += a.Cents
	r := kioskReceipt{Item: a.Item, Total: s.Cents, Date: a.WallTime}
	s.Sales = append(s.Sales, r)
	return r, nil
}

func (s *kiosk) refundLater(a kioskRefund) (int, error) {
	s.Refunds.Set(a.Item, a.Now.Add(a.After), sell.Command(kioskSale{Item: a.Item, Cents: -a.Cents}))
	return a.Cents, nil
}

// wantKiosk repeats the keys of the trades, and then compares the state with a file.
func wantKiosk(t *testing.T, n *raftstore.Node[kiosk], file string, trades ...string) {
	t.Helper()
	want, err := os.ReadFile(file)
	var recorded kiosk
	assert.ErrorIs(t, "read the recorded state", errors.Join(err, json.Unmarshal(want, &recorded)), nil)
	for _, name := range trades {
		first := recorded.Sales[slices.IndexFunc(recorded.Sales, func(r kioskReceipt) bool { return r.Item == name+" sale" })]
		again, err := sell.DoWithKey(t.Context(), n, first.Item, kioskSale{Item: first.Item, Cents: 70})
		if err != nil || !cmp.Equal(again, first) || again.Date.IsZero() {
			t.Errorf("a repeated sale: got %v, %v; want %v, with a date", again, err, first)
		}
		_, err = sell.DoWithKey(t.Context(), n, name+" gift", kioskSale{Item: "gift"})
		assert.ErrorIs(t, "a repeated failure", err, errNoPrice)
		_, err = sell.DoWithKey(t.Context(), n, name+" refund", kioskSale{Item: name + " refund", Cents: 30})
		assert.ErrorIs(t, "the key of another kind", err, raftstore.ErrInvalidKey)
	}
	var got []byte
	assert.ErrorIs(t, "read", n.Read(t.Context(), func(s *kiosk) { got, _ = json.Marshal(s) }), nil)
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("the state (-want +got):\n%s", diff)
	}
}

// wantRefunds checks that each pending timer fires once, in order, and with the date on which it fires.
func wantRefunds(t *testing.T, n *raftstore.Node[kiosk], clock *shopClock, want ...string) {
	t.Helper()
	clock.ahead.Add(int64(6 * time.Hour))
	last, err := sell.Do(t.Context(), n, kioskSale{Item: "last", Cents: 1})
	assert.ErrorIs(t, "sell", err, nil)
	var got []string
	assert.ErrorIs(t, "read", n.Read(t.Context(), func(s *kiosk) {
		for _, r := range s.Sales {
			if r.Item != last.Item && r.Date.Sub(last.Date).Abs() < time.Minute {
				got = append(got, r.Item)
			}
		}
	}), nil)
	if !slices.Equal(got, want) {
		t.Errorf("got the refunds %q, want %q", got, want)
	}
}

func TestReleasedKindsSurviveARestartAndARestore(t *testing.T) {
	withReleased(t, "replicate-kinds", func(t *testing.T, dir string) {
		var clock shopClock
		cfg := clock.config()
		cfg.MachineName = "till"
		nodes := reopenStored(t, dir, cfg, kioskKinds.Apply)
		for _, n := range nodes {
			wantKiosk(t, n, filepath.Join(dir, "state.json"), "early", "late")
		}
		wantRefunds(t, nodes[1], &clock, "late refund", "early refund")

		archive, err := os.ReadFile(filepath.Join(dir, "archive.snap"))
		assert.ErrorIs(t, "read the archive", err, nil)
		cfg.Peers = []raftstore.Peer{{ID: "n1", Addr: "n1"}, {ID: "n2", Addr: "n2"}, {ID: "n3", Addr: "n3"}}
		n := reopenStored(t, t.TempDir(), cfg, kioskKinds.Apply)[0]
		_, err = sell.Do(t.Context(), n, kioskSale{Item: "replaced", Cents: 1})
		assert.ErrorIs(t, "sell in a new cluster", err, nil)
		assert.ErrorIs(t, "restore", n.RestoreSnapshot(t.Context(), bytes.NewReader(archive)), nil)
		wantKiosk(t, n, filepath.Join(dir, "archive.json"), "early")
		wantRefunds(t, n, &clock, "early refund")
	})
}
