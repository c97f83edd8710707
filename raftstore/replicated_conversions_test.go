package raftstore_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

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
func upgradedMarket(t *testing.T, format uint32, snapshot bool, conversion raftstore.Conversion) (wares []ware, err error) {
	oldKinds, oldAdd := marketKinds[wareV1]()
	tune := func(cfg *raftstore.Config) { cfg.Version, cfg.DataFormat = 2, format }
	c := storetest.Replicate(t, oldKinds.Apply, lan(storetest.Options{Nodes: 1, Tune: tune}))
	_, err = oldAdd.DoWithKey(c.Ctx(), c.Leader().Inside(), "k", offer[wareV1]{Again: true})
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
		format     uint32
		snapshot   bool
		conversion raftstore.Conversion
		want       string
	}{
		"in the log":                {0, false, listWare, "[{true} {true} {true}] <nil>"},
		"in a snapshot":             {0, true, listWare, "[{true} {true} {true}] <nil>"},
		"for one kind":              {0, true, listWare.ForKinds("add"), "[{true} {false} {true}] <nil>"},
		"in a log of format 1":      {1, false, listWare, "Config.DataFormat 2"},
		"in a snapshot of format 1": {1, true, listWare, "Config.DataFormat 2"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				if got := fmt.Sprint(upgradedMarket(t, c.format, c.snapshot, c.conversion)); !strings.Contains(got, c.want) {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		})
	}
}

func TestANestedConversionReachesARestoredArchiveOfFormat1(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		oldKinds, oldAdd := marketKinds[wareV1]()
		source := storetest.Replicate(t, oldKinds.Apply, lan(storetest.Options{Nodes: 1, Tune: dataFormat(1).atVersion2}))
		do(t, source.Leader().Inside(), oldAdd.Command(offer[wareV1]{Again: true}))
		var archive bytes.Buffer
		assert.NoError(t, source.Leader().Store().SaveSnapshot(source.Ctx(), &archive))
		source.Leader().Crash()
		c := storetest.Replicate(t, oldKinds.Apply, lan(storetest.Options{Nodes: 1, Tune: atVersion2}))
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
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, (*listV1).push, lan(storetest.Options{Tune: atVersion2}))
		do(t, c.Leader().Inside(), pushV1{1})
		c.Applied()
		newer, err := upgrade(t, c.Others(c.Leader())[0], (*embedding).push)
		assert.NoError(t, err)
		time.Sleep(2 * time.Second)
		v, err := newer.Verify(c.Ctx())
		if err != nil || slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs || m.Skipped != "" }) {
			t.Errorf("got %+v, %v", v, err)
		}
	})
}
