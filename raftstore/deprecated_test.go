package raftstore_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestInitWithAndEmbedStillWork(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		type counts map[string]int
		count := func(s *counts, name string) (int, error) {
			(*s)[name]++ // panics unless the map has been created
			return (*s)[name], nil
		}
		create := raftstore.InitWith(func(s *counts) {
			if *s == nil {
				*s = counts{}
			}
		})
		var node *raftstore.Replicated[counts, string, int]
		open := func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*versionEcho], err error) {
			p.Inside = &versionEcho{version: 8}
			cfg.Init = create
			cfg.Conversions = []raftstore.Conversion{raftstore.Embed(p.Inside), raftstore.Embed("not a machine")}
			if node, err = raftstore.Replicate(ctx, cfg, count); err == nil {
				p.Store = node.Store
			}
			return p, err
		}
		c := storetest.Start(t, open, storetest.Options{Nodes: 1})
		n := c.Leader()
		if got, err := node.Do(c.Ctx(), "a"); got != 1 || err != nil {
			t.Fatalf("Do returned %d, %v; want 1", got, err)
		}
		if got, err := node.Propose(c.Ctx(), n.Inside().host.Wrap([]byte{1})); string(got) != "\x08" || err != nil {
			t.Fatalf("the embedded machine returned %v, %v; want its command set", got, err)
		}
		n.Crash()
		machine := raftstore.MachineOf(count, create, raftstore.Embed(&versionEcho{version: 8}))
		assert.ErrorIs(t, "export", raftstore.ExportSnapshot(n.Dir, "", "", machine, io.Discard), nil)
	})
}

func TestReplicateRefusesAnInitThatCannotWork(t *testing.T) {
	nothing := func(*int) {}
	for name, cfg := range map[string]raftstore.Config{
		"another state": {Init: raftstore.InitWith((*tallies).init)},
		"a conversion":  {Init: raftstore.Convert(func(string) int { return 0 })},
		"two":           {Init: raftstore.InitWith(nothing), Conversions: []raftstore.Conversion{raftstore.InitWith(nothing)}},
		"with Setup":    {Init: raftstore.InitWith(nothing), Setup: raftstore.SetupWith(nothing)},
	} {
		if got := refusalOf[int, int](t, cfg); !strings.Contains(got, "Config.Init must be the only initializer") {
			t.Errorf("%s: got %q, want a refusal", name, got)
		}
	}
}
