package fsm

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// editETL returns the command that adds users to the queue "etl" and removes others. Spaces separate the names.
func editETL(add, remove string) *fsmpb.SetQuota {
	return &fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, AddUsers: strings.Fields(add), RemoveUsers: strings.Fields(remove)}
}

func usersOfETL(v *View) string { return strings.Join(v.Quota("etl", "").GetAllowedUsers(), " ") }

func TestSingleUsersAreAddedAndRemoved(t *testing.T) {
	n := subscribed(t)
	wantCode(t, n.do(fsmpb.NumberSetQuota, editETL("ann", "")).Code, CodeConflict) // it would lock out everybody else
	wantCode(t, n.do(fsmpb.NumberSetQuota, editETL("", "ann")).Code, CodeConflict)
	n.runAs("etl", "u-etl", "bob")
	long := strings.Repeat("x", maxAllowedBytes)
	for _, step := range []struct {
		add, remove string
		code        Code
		users       string
	}{
		{"carol ann ann", "", CodeOK, "ann bob carol"},
		{"ann", "", CodeUnchanged, "ann bob carol"},
		{"", "ann ann", CodeOK, "bob carol"},
		{"", "ann", CodeConflict, "bob carol"},
		{"dan", "bob bop", CodeConflict, "bob carol"},
		{"", "bob carol", CodeConflict, "bob carol"},
		{"bob", "bob", CodeMalformed, "bob carol"},
		{"*", "", CodeMalformed, "bob carol"},
		{"", "*", CodeMalformed, "bob carol"},
		{long, "", CodeMalformed, "bob carol"},
		{"dan", "bob carol", CodeOK, "dan"},
	} {
		before := n.s.View()
		earlier := usersOfETL(before)
		preview, err := n.s.PreviewQuota(editETL(step.add, step.remove))
		assert.Equal(t, "the state after a preview", string(snapshotOf(n.s.View())), string(snapshotOf(before)))
		assert.Equal(t, "the preview is refused", err != nil, step.code.Refused())
		if err == nil {
			assert.Equal(t, "the users in the preview", usersOfETL(preview), step.users)
		}
		wantCode(t, n.do(fsmpb.NumberSetQuota, editETL(step.add, step.remove)).Code, step.code)
		assert.Equal(t, "the users", usersOfETL(n.s.View()), step.users)
		assert.Equal(t, "the users in an earlier view", usersOfETL(before), earlier)
	}
	assert.Equal(t, "the Unix user", n.s.View().Quota("etl", "").TaskUser, "u-etl")
	n.runAs("etl", "", "dan") // now nothing else keeps the queue from being opened
	wantCode(t, n.do(fsmpb.NumberSetQuota, editETL("", "dan")).Code, CodeConflict)
	for _, c := range []*fsmpb.SetQuota{
		{Quota: &Quota{User: "ann"}}, {Quota: &Quota{Queue: "etl", AllowedUsers: []string{"bob"}}},
		{Quota: &Quota{Queue: "etl"}, ClearAllowedUsers: true}, {},
	} {
		c.AddUsers = []string{"eve"}
		wantCode(t, n.do(fsmpb.NumberSetQuota, c).Code, CodeMalformed)
	}
}

func TestStandInsNeedARestrictedQueueAndLastUntilTheyAreTurnedOff(t *testing.T) {
	n := subscribed(t)
	set := func(c *fsmpb.SetQuota, want Code, standIn bool) {
		t.Helper()
		wantCode(t, n.do(fsmpb.NumberSetQuota, c).Code, want)
		assert.Equal(t, "the option", restored(t, snapshot(t, n.s)).View().Quota("etl", "").GetStandIn(), standIn)
	}
	wantChange := func(want string) {
		t.Helper()
		for e := range n.s.View().Journal {
			assert.Equal(t, "the latest change", e.Change, want)
			break
		}
	}
	set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", StandIn: true}}, CodeConflict, false)
	set(&fsmpb.SetQuota{Quota: &Quota{User: "ann", StandIn: true}}, CodeMalformed, false)
	n.runAs("etl", "", "ann")
	set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", StandIn: true}}, CodeOK, true)
	wantChange("users stand in for each other")
	set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", AllowedUsers: []string{"bob"}}}, CodeOK, true)
	set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, ClearAllowedUsers: true}, CodeConflict, true)
	set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, ClearStandIn: true}, CodeOK, false)
	wantChange("users no longer stand in for each other")
}

func TestAnEarlierCommandSetIgnoresStandInsAndSingleUsers(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.QueueMembersSince - 1
	n.runAs("etl", "", "ann", "bob")
	before := n.s.View().Quota("etl", "")
	c := editETL("eve", "bob")
	c.Quota.StandIn = true
	wantCode(t, n.do(fsmpb.NumberSetQuota, c).Code, CodeUnchanged)
	assert.Equal(t, "the quota is the same", proto.Equal(n.s.View().Quota("etl", ""), before), true)
}
