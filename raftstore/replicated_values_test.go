package raftstore_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/protovalue"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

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
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, invoiceKinds.Apply, lan(storetest.Options{
			RestartFromSnapshots: true, Tune: func(cfg *raftstore.Config) { cfg.Version = 2 },
		}))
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
			inVirtualTime(t, func(t *testing.T) {
				c := storetest.Replicate(t, invoiceKinds.Apply, lan(storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.Version, cfg.VerifyMarshaled = 2, test.marshaled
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
	inVirtualTime(t, func(t *testing.T) {
		var log logbuffer.Buffer
		storetest.Replicate(t, func(*state, int) (int, error) { return 0, nil }, storetest.Options{
			Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) },
		})
		if strings.Count(log.String(), "keys of a map") != 1 || !log.Contains("field=Boards[].Cells") {
			t.Errorf("want one warning about Cells, got:\n%s", &log)
		}
	})
}
