package rest

import (
	"net/http"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnAddressIsThatOfOneUsersOnlyDriver(t *testing.T) {
	bubble(func(t *testing.T) {
		c := newTeams(t)
		ask := func(who, query string) string { return c.ask(who, http.MethodGet, "/v1/address?"+query, "") }
		c.allow("mia", "olga")
		id := c.submitAs("olga", "finance", "sql")
		assert.Contains(t, ask("olga", "name=sql"), "200 ", id, "QUEUED")
		assert.NotContains(t, ask("olga", "name=sql"), `"address"`)
		c.launchDriver(id, &fsm.Status{State: int32(fsmpb.TaskRunning)})
		d, _ := c.state.Driver(id)
		assert.Contains(t, ask("mia", "name=sql&user=olga"), id, `"`+d.Current().AgentHost+`"`, `"address"`)
		assert.Contains(t, ask("mia", "name=sql"), "404 ", "name that user")
		assert.Equal(t, "an outsider's response", ask("eve", "name=sql&user=olga"), ask("eve", "name=none&user=olga"))
		assert.Contains(t, ask("olga", ""), "400 ")
		c.submitAs("olga", "finance", "overlay")
		assert.Contains(t, ask("olga", "name=overlay"), "409 ", "container network")

		second := c.submitAs("olga", "finance", "sql")
		assert.Contains(t, ask("olga", "name=sql"), "409 ", id, second)
		c.must(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
		assert.Contains(t, ask("olga", "name=sql"), "200 ", second)
	})(t)
}

func TestNoAddressIsGivenWhereAnotherServerMayListen(t *testing.T) {
	bubble(func(t *testing.T) {
		c := newTeams(t)
		ask := func() string { return c.ask("eve", http.MethodGet, "/v1/address?name=connect", "") }
		c.allow("mia", "olga")
		id := c.submitAs("eve", "default", "connect")
		c.launchDriver(id, nil)
		assert.NotContains(t, ask(), "agent.example")
		c.must(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, State: int32(fsmpb.TaskRunning)}}})
		c.launchDriver(c.submitAs("olga", "finance", "batch"), nil)
		assert.Contains(t, ask(), "200 ", `"agent.example:15002"`)

		other := c.submitAs("olga", "finance", "connect-private")
		c.launchDriver(other, nil)
		assert.Contains(t, ask(), "409 ", "set its port")
		assert.NotContains(t, ask(), other)
		withJar := c.ask("olga", http.MethodGet, "/v1/address?name=connect-private", "")
		assert.Contains(t, withJar, "409 ", "is unknown", "spark.connect.grpc.binding.port")
		c.must(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: other, State: int32(fsmpb.TaskFailed)}}})
		assert.Contains(t, ask(), "200 ", `"agent.example:15002"`)

		c.state.Recover(time.Now())
		assert.Contains(t, ask(), "200 ", "RUNNING")
		assert.NotContains(t, ask(), "agent.example")
	})(t)
}
