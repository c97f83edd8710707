package backend

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// duties is a log that keeps the duty that it is given.
type duties struct {
	Log
	duty raftstore.Duty
}

func (l *duties) AddDuty(d raftstore.Duty) func() {
	l.duty = d
	return func() {}
}

func (*duties) HandOverDuties(context.Context) error { return nil }

// outOfReach is a client whose master no longer responds.
type outOfReach struct{ Mesos }

func (outOfReach) Reach(context.Context) error { return mesosutil.ErrMasterGone }

func TestANodeThatCannotReachMesosDeclinesToLead(t *testing.T) {
	log := new(duties)
	suiteWith(t, func(c *Config) {
		log.Log, c.Log = c.Log, log
		connect := c.NewMesos
		c.NewMesos = func(f scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
			m, err := connect(f, gate)
			return outOfReach{m}, err
		}
	})
	if log.duty.Able == nil {
		t.Fatal("got no check of whether the node is able to lead, want one")
	}
	if log.duty.Able(t.Context()) == nil {
		t.Error("the check of whether the node is able to lead: got no error, want one")
	}
}

func TestNodesCompareNeitherSecretsNorTheirOwnAddresses(t *testing.T) {
	app := &application{settings: &Settings{context: Context{Conf: props(pairs(
		"spark.master=m spark.mesos.principal.file=p spark.mesos.secret=s spark.mesos.secret.file=f spark.cores.max=1")...)}}}
	assert.Elements(t, "the shared settings", slices.Sorted(maps.Keys(app.sharedSettings())),
		[]string{"Context.User", "spark.cores.max", "spark.mesos.principal"})
}
