package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Two releases of a program. The second has renamed a field, retyped one, and added one.
type (
	listV1 struct{ Jobs []string }
	listV2 struct{ Tasks []string }
	pushV1 struct{ ID int }
	pushV2 struct {
		ID     string
		DryRun bool
	}
)

func (l *listV1) push(p pushV1) (int, error) {
	l.Jobs = append(l.Jobs, strconv.Itoa(p.ID))
	return len(l.Jobs), nil
}

func (l *listV2) push(p pushV2) (int, error) {
	if !p.DryRun {
		l.Tasks = append(l.Tasks, p.ID)
	}
	return len(l.Tasks), nil
}

var toV2 = []raftstore.Conversion{
	raftstore.Convert(func(l listV1) listV2 { return listV2{l.Jobs} }),
	raftstore.Convert(func(p pushV1) pushV2 { return pushV2{ID: strconv.Itoa(p.ID)} }),
}

// upgrade starts another release of the program on the data of a node.
func upgrade[T, S, C, R any](t *testing.T, n *storetest.Node[T], apply func(*S, C) (R, error), conversions ...raftstore.Conversion) (*raftstore.Replicated[S, C, R], error) {
	n.Crash()
	cfg := n.Config()
	cfg.Version, cfg.Conversions = 2, conversions
	r, err := raftstore.Replicate(t.Context(), cfg, apply)
	if err == nil {
		t.Cleanup(r.Crash)
	}
	return r, err
}

func TestANodeStopsUntilItCanReadItsData(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := storetest.Replicate(t, (*listV1).push, lan(storetest.Options{Tune: f.set}))
		do(t, c.Leader().Inside(), pushV1{0}) // must be converted too, although nothing would be lost
		do(t, c.Leader().Inside(), pushV1{1})
		c.Applied()
		fromLog, fromSnapshot := c.Nodes[0], c.Nodes[1]
		if err := fromSnapshot.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
			t.Fatal(err)
		}
		wrong, err := upgrade(t, fromLog, (*listV2).push)
		if err != nil {
			t.Fatal(err)
		}
		wantLoss(t, wrong.Read(c.Ctx(), func(l *listV2) { t.Errorf("it serves %v", l) }), "ID")
		wrong.Crash()
		_, err = upgrade(t, fromSnapshot, (*listV2).push)
		wantLoss(t, err, "Jobs")
		unconverted := func() raftstore.Machine { return raftstore.MachineFor(raftstore.Config{}, (*listV2).push) }
		wantLoss(t, raftstore.ExportSnapshot(fromLog.Dir, "", "", unconverted(), io.Discard), "ID")
		wantLoss(t, raftstore.RecoverPeers(fromSnapshot.Dir, "", unconverted(), []raftstore.Peer{{ID: "n2", Addr: "n2"}}), "Jobs")

		var nodes []*raftstore.Replicated[listV2, pushV2, int]
		for _, n := range c.Nodes {
			r, err := upgrade(t, n, (*listV2).push, toV2...)
			if err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, r)
		}
		do(t, nodes[0], pushV2{ID: "two"})
		for _, n := range nodes {
			var got string
			if err := n.Read(c.Ctx(), func(l *listV2) { got = fmt.Sprint(l.Tasks) }); err != nil || got != "[0 1 two]" {
				t.Errorf("the tasks are %s (%v), want [0 1 two]", got, err)
			}
		}
	})
}

// goleak, in TestMain, finds what such a leader would leave behind.
func TestALeaderThatCannotReadItsLogCloses(t *testing.T) {
	c := storetest.Replicate(t, (*listV1).push, oneNode)
	do(t, c.Leader().Inside(), pushV1{1})
	wrong, err := upgrade(t, c.Nodes[0], (*listV2).push)
	if err != nil {
		t.Fatal(err)
	}
	_, err = wrong.Do(c.Ctx(), pushV2{})
	if wantLoss(t, err, "ID"); !errors.Is(err, raftstore.ErrClosed) || errors.Is(err, raftstore.ErrNoLeader) {
		t.Error(err)
	}
}

func TestOldNodesNeverExecuteACommandWithoutItsNewField(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		type push struct {
			ID     int
			DryRun bool
		}
		c := storetest.Replicate(t, (*listV1).push, lan(storetest.Options{Tune: f.set}))
		leader := c.Leader()
		others := c.Others(leader)
		apply := func(l *listV1, p push) (int, error) {
			if p.DryRun {
				return len(l.Jobs), nil
			}
			return l.push(pushV1{p.ID})
		}
		first, err := upgrade(t, others[0], apply)
		if err != nil {
			t.Fatal(err)
		}
		leader.Lead()
		do(t, first, push{ID: 1})
		_, err = first.Do(c.Ctx(), push{2, true})
		wantLoss(t, err, "DryRun") // the old leader refuses it

		if _, err := upgrade(t, others[1], apply); err != nil {
			t.Fatal(err)
		}
		c.Try("a new node to lead", func(ctx context.Context) error {
			return errors.Join(first.Transfer(ctx, others[0].ID), first.VerifyLeader(ctx))
		})
		do(t, first, push{2, true})
		c.Until("the old follower to stop", func() bool { return leader.Store().Err() != nil })
		wantLoss(t, leader.Store().Err(), "DryRun")
	})
}

func TestANodeStopsAtASnapshotOfALaterRelease(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		type list struct {
			Jobs  []string
			Count int
		}
		c := storetest.Replicate(t, func(l *list, _ pushV1) (int, error) { l.Count++; return 0, nil },
			lan(f.with(storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.TrailingLogs = 1 }})))
		behind := c.Others(c.Leader())[0]
		behind.Crash()
		for range 5 {
			do(t, c.Leader().Inside(), pushV1{})
		}
		c.Same() // takes snapshots
		old, err := upgrade(t, behind, (*listV1).push)
		if err != nil {
			t.Fatal(err)
		}
		c.Until("the node to stop", func() bool { return old.Err() != nil })
		wantLoss(t, old.Err(), "Count")
		if err := old.Close(c.Ctx()); err != nil {
			t.Error(err)
		}
		type dropping struct {
			Jobs  []string
			Count raftstore.Dropped
		}
		next, err := upgrade(t, behind, func(*dropping, pushV1) (int, error) { return 0, nil })
		if err != nil {
			t.Fatal(err)
		}
		if err := next.Read(c.Ctx(), func(*dropping) {}); err != nil {
			t.Error(err)
		}
	})
}

func TestAForeignArchiveIsRefused(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := storetest.Replicate(t, (*listV1).push, lan(storetest.Options{Tune: f.set}))
		leader := c.Leader()
		do(t, leader.Inside(), pushV1{1})
		for name, state := range map[string]string{
			"no JSON": "\x00\x01", "other JSON": `{"Jobs":["x"]}`, "other type": `{"value":{"Sums":{"a":1}},"writers":{}}`,
			"other type, empty": `{"value":{"Sums":null},"writers":{}}`,
		} {
			var archive bytes.Buffer
			if err := raftstore.WriteArchive(&archive, raftstore.ArchiveMeta{Size: int64(len(state))}, strings.NewReader(state)); err != nil {
				t.Fatal(err)
			}
			if err := leader.Store().RestoreSnapshot(c.Ctx(), &archive); !errors.Is(err, raftstore.ErrBadSnapshot) {
				t.Errorf("restoring %s returned %v, want ErrBadSnapshot", name, err)
			}
		}
		leader.Crash()
		leader.Start()
		if jobs := do(t, leader.Inside(), pushV1{2}); jobs != 2 {
			t.Errorf("%d jobs", jobs)
		}
	})
}

func TestTheLastNodeOfAReplicatedIsRecovered(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := storetest.Replicate(t, (*listV1).push, lan(storetest.Options{Tune: f.set}))
		last := c.Leader()
		do(t, last.Inside(), pushV1{1})
		for _, n := range c.Nodes {
			n.Crash()
		}
		var archive bytes.Buffer
		v1 := raftstore.MachineFor(raftstore.Config{}, (*listV1).push)
		v2 := raftstore.MachineFor(raftstore.Config{Conversions: toV2}, (*listV2).push)
		err := errors.Join(raftstore.ExportSnapshot(last.Dir, "", "", v2, &archive),
			raftstore.RecoverPeers(last.Dir, "", v1, []raftstore.Peer{{ID: last.ID, Addr: last.Addr}}))
		if err != nil {
			t.Fatal(err)
		}
		last.Start()
		fresh := storetest.Replicate(t, (*listV2).push, f.with(oneNode)).Leader().Inside()
		if err := fresh.RestoreSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		if recovered, restored := do(t, last.Inside(), pushV1{2}), do(t, fresh, pushV2{}); recovered != 2 || restored != 2 {
			t.Errorf("%d jobs after the recovery, %d after the restore", recovered, restored)
		}
	})
}

// openReleased opens the counters that 87dd0c1 stored. Only n2 has a snapshot.
func openReleased[S, C any](t *testing.T, log io.Writer, apply func(*S, C) (int, error)) (nodes []*raftstore.Replicated[S, C, int]) {
	dir, network := filepath.Join(released.Data(t, "87dd0c1"), "replicate"), &raftstore.MemNetwork{}
	for _, id := range []string{"n1", "n2", "n3"} {
		n, err := raftstore.Replicate(t.Context(), raftstore.Config{
			NodeID: id, DataDir: filepath.Join(dir, id), AdvertiseAddr: id, Transport: network, Logger: slog.New(slog.NewTextHandler(log, nil)),
		}, apply)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.Crash)
		nodes = append(nodes, n)
	}
	return nodes
}

func TestReleasedDataOfReplicateOpens(t *testing.T) {
	type counters struct{ Sums map[string]int }
	type add struct {
		Name string
		N    int
	}
	var log logbuffer.Buffer
	for _, n := range openReleased(t, &log, func(c *counters, a add) (int, error) {
		if c.Sums[a.Name]+a.N < 0 {
			return 0, errors.New("negative")
		}
		if c.Sums == nil {
			c.Sums = map[string]int{}
		}
		c.Sums[a.Name] += a.N
		return 0, nil
	}) {
		do(t, n, add{"visits", 0})
		var got string
		if err := n.Read(t.Context(), func(c *counters) { got = fmt.Sprint(c.Sums) }); err != nil || got != "map[Zoë:7 visits:5050]" {
			t.Errorf("the sums are %s (%v), want 7 and 5050", got, err)
		}
	}
	if log.Contains("dropping stored values") {
		t.Error(log.String())
	}

	// With other types, it is read as that release would have: here, every entry is skipped.
	for _, n := range openReleased(t, &log, func(count *struct{ N int }, _ struct{ N string }) (int, error) { count.N++; return count.N, nil }) {
		if err := n.Read(t.Context(), func(count *struct{ N int }) {
			if count.N != 0 {
				t.Errorf("%d commands were executed", count.N)
			}
		}); err != nil {
			t.Error(err)
		}
	}
	if !log.Contains("in the state, Sums has a value") || !log.Contains("in the command, N has a value") {
		t.Errorf("no warnings in\n%s", log.String())
	}
}
