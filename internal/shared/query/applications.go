package query

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
)

// Applications returns an attempt's applications that are still in the state, in registration order.
func Applications(v *fsm.View, attempt *fsm.Attempt) (apps []*fsm.App) {
	v.Apps(func(a *fsm.App) bool {
		if _, ok := frameworkid.Number(attempt.FrameworkID, a.Framework.ID); ok && a.Hosted() {
			apps = append(apps, a)
		}
		return true
	})
	slices.SortFunc(apps, func(a, b *fsm.App) int { return cmp.Compare(a.Seq, b.Seq) })
	return apps
}

// CheckTaskConfirmed returns a temporary refusal if the driver of a task may run with an identity that the state has yet
// to learn after a restore, or else nil.
func CheckTaskConfirmed(v *fsm.View, taskID string) error {
	if d, found := v.Driver(fsm.DriverOfTask(taskID)); !found || !d.Unconfirmed || d.State.Terminal() {
		return nil
	}
	return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: "a backup was restored, and Mesos has not confirmed this driver yet; " +
		"try again, and if this lasts, see the leader's log"}
}

// CheckFrameworkConfirmed is Unconfirmed for a framework id that belongs to no known attempt.
func CheckFrameworkConfirmed(v *fsm.View, id string) error {
	if d, _ := v.DriverOfFramework(id); d != nil {
		return nil
	}
	for task := range frameworkid.TaskIDs(id) {
		if err := CheckTaskConfirmed(v, task); err != nil {
			return err
		}
	}
	return nil
}
