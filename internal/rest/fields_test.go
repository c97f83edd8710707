package rest

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fill"
)

func TestEveryFieldOfATokenIsShown(t *testing.T) {
	fill.Reads(t, fill.New[fsm.Token], describeToken, "Hash InUse") // InUse shows in Cluster.ExpiringTokens
	fill.Written(t, new(describeToken(fill.New[fsm.Token]())), "")
}

func TestEveryFieldOfAChangeIsShown(t *testing.T) {
	change := func() *fsm.Change {
		c := fill.New[fsm.Change]()
		c.Kind, c.Driver.State, c.Driver.Attempts[0].Last.State = fsm.ChangeDriver, fsm.DriverFailed, int32(fsm.TaskFailed)
		return c
	}
	// Package query tests the driver. Applications have an event stream of their own.
	show := func(c *fsm.Change) api.Event { return eventOf(c, nil) }
	fill.Reads(t, change, show, "Driver App Executor Queue Owner") // the last two decide who sees the change
	fill.Written(t, new(show(change())), "Driver.Schedule Driver.Held")
}

func TestEveryFieldOfAnImportIsPassedOn(t *testing.T) {
	fill.Reads(t, fill.New[api.ImportDriver], importedDriver, "")
	fill.Written(t, new(importedDriver(fill.New[api.ImportDriver]())), "Last.TaskId Last.HasHealthy Last.Healthy Last.Result")
}
