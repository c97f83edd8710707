package raftstore

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestAnUnconfirmedDutyIsAWarningUntilItIsDone(t *testing.T) {
	asLeader(t, func(g *rig) {
		var done atomic.Bool
		g.AddDuty(Duty{Name: "work", Done: done.Load, Unconfirmed: func() error { return errors.New("a copy may have it") }})
		assert.Contains(g.t, g.statusOf("n1").Warning, "work: a copy may have it")
		assert.ErrorContains(g.t, g.Reinstate(g.ctx()), "set Duty.Reinstate")
		done.Store(true)
		assert.NotContains(g.t, g.statusOf("n1").Warning, "a copy may have it")
		g.want("Reinstate", g.Reinstate(g.ctx()), nil)
	})
}

func TestALeaderWithoutASuccessorForAResignedDutyGoesOn(t *testing.T) {
	asLeader(t, func(g *rig) {
		resign := g.AddDuty(Duty{Name: "work"})
		resign()
		time.Sleep(resignedCheckInterval * 3 / 2)
		assert.Equal(g.t, "whether it has looked for a successor", g.n2.count("Able") > 0, true)
		g.want("a command", g.do("x"), nil)
	})
}

func TestTheSettingsOfADutyAreComparedOnlyAmongItsNodes(t *testing.T) {
	with := func(hash uint32) *peerrpc.Fitness {
		return &peerrpc.Fitness{Duties: []string{"work"}, Settings: []peerrpc.Setting{{Duty: "work", Name: "role", Hash: hash}}}
	}
	own := with(1)
	all := map[string]*peerrpc.Fitness{"n1": own, "n2": with(2), "n3": {}, "n4": {}, "n5": {}}
	assert.Elements(t, "the settings that differ", minoritySettings(own, all), []string{"role of work"})
}
