package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/statefixture"
)

func TestTheWarningAboutAMissingUserOnlyPointsToAPrivateJob(t *testing.T) {
	n := statefixture.New()
	id := n.Queue(1, "finance", "ann")[0]
	n.Launch(id, 0)
	n.Apply(fsm.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{
		TaskId: id, State: int32(fsm.TaskDropped), Reason: 1, HasReason: true, Message: "Failed to chown directory to 'books'",
	}}})
	warning := func() string { return MissingUser(n.State.View(), Time(n.State.View().TimeMs())) }
	assert.Contains(t, warning(), "cannot run tasks as the user 'books'")
	n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
	assert.Equal(t, "the warning", warning(), "a launch failed at 22:13:25 UTC; for the cause, see "+id+" in queue 'finance'")
}
