package clustertest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/protovalue"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func wantLoss(t *testing.T, err error, field string) {
	t.Helper()
	if !errors.Is(err, raftstore.ErrDataLoss) || !strings.Contains(err.Error(), field) {
		t.Errorf("got %v, want ErrDataLoss that names %s", err, field)
	}
}

type monitor struct {
	Checks  int
	LastErr error
}

func (m *monitor) check(fails bool) (int, error) {
	if m.Checks, m.LastErr = m.Checks+1, nil; fails {
		m.LastErr = io.EOF
	}
	return m.Checks, nil
}

func TestASnapshotThatWouldLoseDataNeverReplacesTheLog(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var log testutil.LogBuffer
		c := storetest.Replicate(t, (*monitor).check, LAN(storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = 1, 20*time.Millisecond, 1
			cfg.Logger, cfg.Hooks.AfterApply = slog.New(slog.NewTextHandler(&log, nil)), nil
		}}))
		leader := c.Leader()
		complaining := func() (n int) {
			for _, m := range c.Nodes[0].Store().Status().Members {
				if !m.Healthy && strings.Contains(m.Problem, "LastErr") {
					n++
				}
			}
			return n
		}
		for range 5 {
			Do(t, leader.Inside(), true)
		}
		c.Until("all nodes to name the field", func() bool { return complaining() == 3 && log.Contains("LastErr") })
		wantLoss(t, leader.Store().SaveSnapshot(c.Ctx(), io.Discard), "LastErr")

		leader.Crash()
		leader.Start()
		Do(t, leader.Inside(), false)
		c.Until("health to recover", func() bool { return complaining() == 0 })
		c.Same()
		if checks := Do(t, leader.Inside(), false); checks != 7 {
			t.Errorf("%d checks, want 7", checks)
		}
	})
}

// reporting is a test that expects to fail.
type reporting struct {
	*testing.T
	testutil.LogBuffer
}

func (r *reporting) Error(args ...any) { fmt.Fprintln(&r.LogBuffer, args...) }

func TestATestLearnsOfALossAtTheCommandThatCausesIt(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		test := &reporting{T: t}
		c := storetest.Replicate(test, (*monitor).check, LAN(storetest.Options{}))
		for _, fails := range []bool{false, true, false} {
			Do(t, c.Nodes[1].Inside(), fails)
		}
		c.Applied()
		said := test.String()
		if strings.Count(said, "\n") != 1 {
			t.Errorf("what the test was told: got %q, want one line", said)
		}
		assert.Contains(t, said, "after the command true", "LastErr")
	})
}

func TestSharedPointersSurviveACrash(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		type job struct{ Claimed bool }
		type state struct {
			ByID  map[string]*job
			Queue []*job
		}
		c := storetest.Replicate(t, func(s *state, claim bool) (bool, error) {
			if claim {
				s.Queue[0].Claimed = true
			} else {
				s.Queue = []*job{{}}
				s.ByID = map[string]*job{"a": s.Queue[0]}
			}
			return s.ByID["a"].Claimed, nil
		}, LAN(storetest.Options{}))
		n := c.Leader()
		Do(t, n.Inside(), false)
		c.Same() // takes snapshots
		n.Crash()
		n.Start()
		n.Lead()
		if !Do(t, n.Inside(), true) {
			t.Error("the map and the queue have different jobs")
		}
		c.Same()
	})
}

// retried gets three retries unless it names a number.
type retried struct {
	Retries int `json:",omitempty"`
}

func (r *retried) UnmarshalJSON(b []byte) error {
	type plain retried
	r.Retries = 3
	return json.Unmarshal(b, (*plain)(r))
}

func TestOwnMethodsAndEmptyMapsSurviveACrash(t *testing.T) {
	type state struct {
		Default  retried
		Seen     map[int]bool `json:",omitempty"`
		Commands int
	}
	var log testutil.LogBuffer
	c := storetest.Replicate(t, func(s *state, r retried) (retried, error) {
		if s.Commands++; s.Commands == 1 {
			s.Seen = map[int]bool{}
		}
		s.Seen[r.Retries] = true
		clear(s.Seen)
		return retried{}, nil
	}, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) }})
	n := c.Leader()
	for range 2 {
		Do(t, n.Inside(), retried{})
		if err := n.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	for _, warning := range []string{"in=command field=Retries", "in=result field=Retries", "in=state field=Default.Retries"} {
		if got := strings.Count(log.String(), warning); got != 1 {
			t.Errorf("got %d warnings with %q, want 1", got, warning)
		}
	}
	n.Crash()
	n.Start()
	if got := Do(t, n.Inside(), retried{}); got.Retries != 3 {
		t.Errorf("got %d retries, want the default of 3", got.Retries)
	}
}

func TestDoReportsWhetherACommandWasExecuted(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		type state struct {
			Executed int
			Address  netip.Addr // has no exported field
		}
		errBusy := errors.New("busy")
		c := storetest.Replicate(t, func(s *state, command string) (any, error) {
			s.Executed++
			switch command {
			case "wrapped":
				return nil, errors.Join(io.EOF, fmt.Errorf("%w", (*fs.PathError)(nil)), fmt.Errorf("lock \xff: %w, try later", errBusy))
			case "no JSON":
				return func() {}, nil
			case "hash":
				return "\xff", nil
			}
			return s.Executed, nil
		}, LAN(storetest.Options{ErrorsWithChanges: []error{io.EOF}}))
		leader := c.Leader()
		n := c.Others(leader)[0].Inside()

		_, err := n.Do(c.Ctx(), "wrapped")
		assert.ErrorIs(t, "a wrapped error", err, errBusy)
		assert.ErrorIs(t, "a wrapped error", err, io.EOF)
		if errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("a wrapped error: got the error %v, want one that is not io.ErrClosedPipe", err)
		}
		for _, command := range []string{"no JSON", "hash"} {
			_, err := n.Do(c.Ctx(), command)
			assert.ErrorIs(t, fmt.Sprintf("%v as the result", command), err, raftstore.ErrResultLost)
			assert.ErrorIs(t, fmt.Sprintf("%v as the result", command), err, raftstore.ErrOutcomeUnknown)
			if errors.As(err, new(*raftstore.CommandError)) {
				t.Errorf("%v as the result: got the error %v, want one that is no CommandError", command, err)
			}
		}
		_, err = n.Do(c.Ctx(), "\xff")
		wantLoss(t, err, "UTF-8")
		if executed := Do(t, n, "count"); executed != 4.0 {
			t.Errorf("%v commands were executed, want 4", executed)
		}
		c.Same()

		leader.Crash()
		c.Running()[1].Crash()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := n.Do(ctx, "count"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Do without a leader: %v", err)
		}
		if err := n.Read(ctx, func(*state) {}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Read without a leader: %v", err)
		}
	})
}

func set(s *int, n int) (int, error) { *s = n; return n, nil }

func TestWaitSeesTheNodesOwnCommands(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, set, LAN(storetest.Options{}))
		for i := 1; i <= 12; i++ {
			n, seen := c.Nodes[i%3].Inside(), 0
			Do(t, n, i)
			err := n.Wait(c.Ctx(), func(s *int) bool { seen = *s; return true })
			assert.ErrorIs(t, fmt.Sprintf("Wait after setting %v", i), err, nil)
			assert.Equal(t, "the state that Wait sees", seen, i)
		}
	})
}

// starts lets the cluster see as many writers as if its nodes had started so often.
func starts(n *storetest.Node[*raftstore.Replicated[int, int, int]], count int) {
	for i := range count {
		n.Propose(fmt.Appendf(nil, `{"writer":"w%d","number":1,"answered":1,"since":%d,"command":0}`, i, n.Store().AppliedIndex()))
	}
}

func TestTheFirstCommandAfterAThousandStartsIsExecuted(t *testing.T) {
	c := storetest.Replicate(t, set, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Hooks.AfterApply = nil }})
	n := c.Leader()
	starts(n, 1020)
	var archive bytes.Buffer
	if err := n.Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
		t.Fatal(err)
	}
	other := storetest.Replicate(t, set, OneNode).Leader().Inside()
	if err := other.RestoreSnapshot(c.Ctx(), &archive); err != nil {
		t.Fatal(err)
	}
	Do(t, other, 1) // although this log is far shorter

	joining := c.Add() // has applied nothing when Do begins
	done := make(chan error)
	go func() { _, err := joining.Inside().Do(t.Context(), 1); done <- err }()
	c.Try("the join", func(ctx context.Context) error {
		return n.Store().Join(ctx, raftstore.Peer{ID: joining.ID, Addr: joining.Addr}, false)
	})
	if err := <-done; err != nil {
		t.Error(err)
	}
}

type protoNote = protovalue.Message[*structpb.Struct]

type invoiceLine struct {
	Price json.Number
	Parts []*invoiceLine
}

type invoice struct {
	Total  json.Number
	Lines  map[netip.Addr]invoiceLine
	Notes  []protoNote
	Old    raftstore.Dropped
	Timers raftstore.Timers[raftstore.Command]
}

var (
	invoiceKinds raftstore.Kinds[invoice]
	_            = raftstore.Register(&invoiceKinds, "price", func(*invoice, invoiceLine) (bool, error) { return true, nil })
	invoiceNote  = raftstore.Register(&invoiceKinds, "note", func(s *invoice, n protoNote) (protoNote, error) {
		s.Notes = append(s.Notes, n)
		return protovalue.Encode(n.Decode()), nil
	})
)

func TestProtobufMessagesWorkWithKeysAndSnapshots(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, invoiceKinds.Apply, LAN(storetest.Options{RestartFromSnapshots: true}))
		note := &structpb.Struct{Fields: map[string]*structpb.Value{}}
		for i := range 30 {
			note.Fields[fmt.Sprint(i)] = structpb.NewBoolValue(false)
		}
		for _, n := range c.Nodes {
			if got, err := invoiceNote.DoWithKey(c.Ctx(), n.Inside(), "k", protovalue.Encode(note)); !proto.Equal(got.Decode(), note) {
				t.Fatalf("%s returned %v and %v, want the note", n.ID, got, err)
			}
		}
		c.Same()
		note.Fields["binary"] = structpb.NewStringValue("\xff")
		if _, err := invoiceNote.Do(c.Ctx(), c.Leader().Inside(), protovalue.Encode(note)); !errors.Is(err, raftstore.ErrDataLoss) {
			t.Errorf("got %v, want ErrDataLoss", err)
		}
	})
}

func TestVerifyComparesAFieldOrNamesIt(t *testing.T) {
	skipped := []string{"Total", "Lines[].Price", "Timers.Pending[].Command(price).Price"}
	total := func(s *invoice) { s.Total = "1.5" }
	for name, test := range map[string]struct {
		change             func(*invoice)
		marshaled, differs bool
		skipped            []string
	}{
		"by default":      {total, false, false, skipped},
		"with the option": {total, true, true, nil},
		"a message":       {func(s *invoice) { s.Notes[0] = protovalue.Encode(&structpb.Struct{}) }, false, true, skipped},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := storetest.Replicate(t, invoiceKinds.Apply, LAN(storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.VerifyMarshaled = test.marshaled
					cfg.BackgroundSnapshots, cfg.VerifyInterval = true, time.Second
					cfg.Hooks.Inspect, cfg.Hooks.AfterApply = nil, nil
				}}))
				odd := c.Nodes[2].Inside()
				_, err := invoiceNote.Do(c.Ctx(), odd, protoNote{})
				if err := errors.Join(err, odd.Wait(c.Ctx(), func(s *invoice) bool { test.change(s); return true })); err != nil {
					t.Fatal(err)
				}
				time.Sleep(3 * time.Second)
				if got := odd.Status().Members[2].Differs; got != test.differs {
					t.Errorf("after a regular comparison, Differs is %v", got)
				}
				v, err := c.Nodes[1].Store().Verify(c.Ctx())
				if err != nil || v.Members[0].Differs || v.Members[2].Differs != test.differs || !slices.Equal(v.SkippedFields, test.skipped) {
					t.Errorf("got %+v and %v, want the skipped fields %q", v, err, test.skipped)
				}
			})
		})
	}
}

func TestTheErrorForABareMessageNamesTheWrapper(t *testing.T) {
	apply := func(*int, []struct{ *timestamppb.Timestamp }) (int, error) { return 0, nil }
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{}, apply)
	if want := "protovalue.Message[*timestamppb.Timestamp]"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want it to name %s", err, want)
	}
}

func TestAMapWithStructKeysGetsAWarning(t *testing.T) {
	type point struct{ X, Y int }
	type state struct {
		Boards []struct{ Cells map[point]int }
		Hosts  map[netip.Addr]map[uint8]int
		Cache  map[point]int `json:"-"`
	}
	InVirtualTime(t, func(t *testing.T) {
		var log testutil.LogBuffer
		storetest.Replicate(t, func(*state, int) (int, error) { return 0, nil }, storetest.Options{
			Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) },
		})
		if strings.Count(log.String(), "keys of a map") != 1 || !log.Contains("field=Boards[].Cells") {
			t.Errorf("want one warning about Cells, got:\n%s", &log)
		}
	})
}

type (
	wareV1 struct {
		Hidden bool `json:",omitempty"`
	}
	ware struct {
		Listed bool `json:",omitempty"`
	}
	market[W any] struct {
		Wares  []W
		Timers raftstore.Timers[raftstore.Command]
	}
	offer[W any] struct {
		raftstore.Timed
		Ware  W
		Again bool
	}
)

var listWare = raftstore.Convert(func(old wareV1) ware { return ware{!old.Hidden} })

func marketKinds[W any]() (kinds *raftstore.Kinds[market[W]], add raftstore.Kind[market[W], offer[W], []W]) {
	kinds = new(raftstore.Kinds[market[W]])
	add = raftstore.Register(kinds, "add", func(m *market[W], o offer[W]) ([]W, error) {
		if o.Again {
			m.Timers.Set("again", o.Now.Add(time.Minute), add.Command(offer[W]{Ware: o.Ware}))
		}
		m.Wares = append(m.Wares, o.Ware)
		return m.Wares, nil
	})
	return kinds, add
}

// upgradedMarket has a ware on sale in its state, in a timer, and in the command and the result of a key.
func upgradedMarket(t *testing.T, format storedFormat, snapshot bool, conversion raftstore.Conversion) (wares []ware, err error) {
	oldKinds, oldAdd := marketKinds[wareV1]()
	c := startWriters(t, format, oldKinds.Apply, LAN(OneNode))
	_, err = c.Leader().Inside().DoWithKey(c.Ctx(), "k", oldAdd.Command(offer[wareV1]{Again: true}))
	assert.NoError(t, err)
	if snapshot {
		assert.NoError(t, c.Leader().Store().SaveSnapshot(c.Ctx(), io.Discard))
	}
	kinds, add := marketKinds[ware]()
	node, err := upgrade(t, c.Nodes[0], kinds.Apply, conversion)
	if err != nil {
		return nil, err
	}
	if wares, err = add.DoWithKey(c.Ctx(), node, "k", offer[ware]{Ware: ware{true}, Again: true}); err != nil {
		return nil, err
	}
	_, err = add.DoWithKey(c.Ctx(), node, "k", offer[ware]{Again: true})
	assert.ErrorIs(t, "another command with the same JSON", err, raftstore.ErrInvalidKey)
	time.Sleep(61 * time.Second)
	err = node.Read(t.Context(), func(m *market[ware]) { wares = append(wares, m.Wares...) })
	return wares, err
}

func TestANestedConversionReachesResultsStatesAndTimers(t *testing.T) {
	for name, c := range map[string]struct {
		format     storedFormat
		snapshot   bool
		conversion raftstore.Conversion
		want       string
	}{
		"in the log":                {2, false, listWare, "[{true} {true} {true}] <nil>"},
		"in a snapshot":             {2, true, listWare, "[{true} {true} {true}] <nil>"},
		"for one kind":              {2, true, listWare.ForKinds("add"), "[{true} {false} {true}] <nil>"},
		"in a log of format 1":      {1, false, listWare, "this library and the previous types"},
		"in a snapshot of format 1": {1, true, listWare, "this library and the previous types"},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				if got := fmt.Sprint(upgradedMarket(t, c.format, c.snapshot, c.conversion)); !strings.Contains(got, c.want) {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		})
	}
}

func TestANestedConversionReachesARestoredArchiveOfFormat1(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		oldKinds, oldAdd := marketKinds[wareV1]()
		source := startWriters(t, 1, oldKinds.Apply, LAN(OneNode))
		assert.Must(source.Leader().Inside().Do(source.Ctx(), oldAdd.Command(offer[wareV1]{Again: true})))
		var archive bytes.Buffer
		assert.NoError(t, source.Leader().Store().SaveSnapshot(source.Ctx(), &archive))
		source.Leader().Crash()
		c := storetest.Replicate(t, oldKinds.Apply, LAN(OneNode))
		assert.NoError(t, c.Leader().Store().RestoreSnapshot(c.Ctx(), &archive))

		kinds, _ := marketKinds[ware]()
		node := nextRelease(t, c.Nodes[0], kinds.Apply, listWare)
		time.Sleep(2 * time.Minute) // for the timer
		var got string
		if err := node.Read(c.Ctx(), func(m *market[ware]) { got = fmt.Sprint(m.Wares) }); err != nil || got != "[{true} {true}]" {
			t.Errorf("got %s and the error %v, want two listed wares", got, err)
		}
	})
}

func TestMovingFieldsIntoAnEmbeddedStructIsNoDifference(t *testing.T) {
	type embedding struct{ listV1 }
	InVirtualTime(t, func(t *testing.T) {
		sameVersion := func(cfg *raftstore.Config) { cfg.Version = 2 } // Verify skips members with another
		c := storetest.Replicate(t, (*listV1).push, LAN(storetest.Options{Tune: sameVersion}))
		Do(t, c.Leader().Inside(), pushV1{1})
		c.Applied()
		newer, err := upgrade(t, c.Others(c.Leader())[0], (*embedding).push)
		assert.NoError(t, err)
		time.Sleep(2 * time.Second)
		v, err := newer.Verify(c.Ctx())
		assert.ErrorIs(t, "Verify", err, nil)
		if slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs || m.Skipped != "" }) {
			t.Errorf("the members' checksums: got %+v, want none that differs or was skipped", v.Members)
		}
	})
}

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
		released.AcceptLogic(t.Context(), r) // the crash makes it replay the commands
	}
	return r, err
}

func TestANodeStopsUntilItCanReadItsData(t *testing.T) {
	fromEachFormat(t, func(t *testing.T, f storedFormat) {
		c := startWriters(t, f, (*listV1).push, LAN(storetest.Options{}))
		assert.Must(c.Leader().Inside().Do(c.Ctx(), pushV1{0})) // must be converted too, although nothing would be lost
		assert.Must(c.Leader().Inside().Do(c.Ctx(), pushV1{1}))
		c.Applied()
		fromLog, fromSnapshot := c.Nodes[0], c.Nodes[1]
		if err := fromSnapshot.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
			t.Fatal(err)
		}
		fromLog.Crash()
		fromSnapshot.Crash()
		unchanged := nextRelease(t, c.Nodes[2], (*listV1).push) // a replay needs a majority
		wrong, err := upgrade(t, fromLog, (*listV2).push)
		if err != nil {
			t.Fatal(err)
		}
		wantLoss(t, wrong.Read(c.Ctx(), func(l *listV2) { t.Errorf("it serves %v", l) }), "ID")
		wrong.Crash()
		unchanged.Crash()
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
		Do(t, nodes[0], pushV2{ID: "two"})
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
	c := storetest.Replicate(t, (*listV1).push, OneNode)
	Do(t, c.Leader().Inside(), pushV1{1})
	wrong, err := upgrade(t, c.Nodes[0], (*listV2).push)
	if err != nil {
		t.Fatal(err)
	}
	_, err = wrong.Do(c.Ctx(), pushV2{})
	wantLoss(t, err, "ID")
	assert.ErrorIs(t, "a command to a leader that cannot read its log", err, raftstore.ErrClosed)
	if errors.Is(err, raftstore.ErrNoLeader) {
		t.Errorf("a command to a leader that cannot read its log: got the error %v, want one that is not ErrNoLeader", err)
	}
}

func TestOldNodesNeverExecuteACommandWithoutItsNewField(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		type push struct {
			ID     int
			DryRun bool
		}
		c := storetest.Replicate(t, (*listV1).push, LAN(storetest.Options{}))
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
		Do(t, first, push{ID: 1})
		_, err = first.Do(c.Ctx(), push{2, true})
		wantLoss(t, err, "DryRun") // the old leader refuses it

		if _, err := upgrade(t, others[1], apply); err != nil {
			t.Fatal(err)
		}
		c.Try("a new node to lead", func(ctx context.Context) error {
			return errors.Join(first.Transfer(ctx, others[0].ID), first.VerifyLeader(ctx))
		})
		Do(t, first, push{2, true})
		c.Until("the old follower to stop", func() bool { return leader.Store().Err() != nil })
		wantLoss(t, leader.Store().Err(), "DryRun")
	})
}

func TestANodeStopsAtASnapshotOfALaterRelease(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		type list struct {
			Jobs  []string
			Count int
		}
		c := storetest.Replicate(t, func(l *list, _ pushV1) (int, error) { l.Count++; return 0, nil },
			LAN(storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.TrailingLogs = 1 }}))
		behind := c.Others(c.Leader())[0]
		behind.Crash()
		for range 5 {
			Do(t, c.Leader().Inside(), pushV1{})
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
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, (*listV1).push, LAN(storetest.Options{}))
		leader := c.Leader()
		Do(t, leader.Inside(), pushV1{1})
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
		if jobs := Do(t, leader.Inside(), pushV1{2}); jobs != 2 {
			t.Errorf("%d jobs", jobs)
		}
	})
}

func TestTheLastNodeOfAReplicatedIsRecovered(t *testing.T) {
	fromEachFormat(t, func(t *testing.T, f storedFormat) {
		c := startWriters(t, f, (*listV1).push, LAN(storetest.Options{}))
		last := c.Leader()
		assert.Must(last.Inside().Do(c.Ctx(), pushV1{1}))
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
		survivor := nextRelease(t, last, (*listV1).push)
		fresh := storetest.Replicate(t, (*listV2).push, OneNode).Leader().Inside()
		if err := fresh.RestoreSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		recovered, restored := Do(t, survivor, pushV1{2}), Do(t, fresh, pushV2{})
		assert.Equal(t, "the number of jobs after the recovery", recovered, 2)
		assert.Equal(t, "the number of jobs after the restore", restored, 2)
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
	var log testutil.LogBuffer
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
		Do(t, n, add{"visits", 0})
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
	assert.Contains(t, log.String(), "in the state, Sums has a value", "in the command, N has a value")
}
