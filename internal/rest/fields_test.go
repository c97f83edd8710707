package rest

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestEveryFieldOfATokenIsShown(t *testing.T) {
	testutil.ReadsEveryField(t, testutil.Filled[fsm.Token], describeToken, "Hash InUse") // InUse shows in Cluster.ExpiringTokens
	testutil.WritesEveryField(t, new(describeToken(testutil.Filled[fsm.Token]())), "")
}

func TestEveryFieldOfAChangeIsShown(t *testing.T) {
	change := func() *fsm.Change {
		c := testutil.Filled[fsm.Change]()
		c.Kind = fsm.ChangeDriver
		c.Driver.State = fsm.DriverFailed
		c.Driver.Attempts[0].Last.State = int32(fsmpb.TaskFailed)
		return c
	}
	// Package query tests the driver. Applications have an event stream of their own.
	show := func(c *fsm.Change) api.Event { return eventOf(c, nil) }
	testutil.ReadsEveryField(t, change, show, "Driver App Executor Queue Owner") // the last two decide who sees the change
	testutil.WritesEveryField(t, new(show(change())), "Driver.Schedule Driver.Held")
}

func TestEveryFieldOfAnImportIsPassedOn(t *testing.T) {
	testutil.ReadsEveryField(t, testutil.Filled[importapi.Driver], importedDriver, "")
	testutil.WritesEveryField(t, new(importedDriver(testutil.Filled[importapi.Driver]())),
		"Last.TaskId Last.HasHealthy Last.Healthy Last.Result")
}
