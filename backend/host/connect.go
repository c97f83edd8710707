package host

import (
	"context"
	"errors"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// errAppEnded ends the stream of an application that has ended.
var errAppEnded = errors.New("the application has ended")

// Tasks connects the driver of a fine-grained application to this node, which must be the leader. It
// calls write to send messages, and without arguments to send a heartbeat. Tasks returns nil when the
// application has ended. Otherwise, it returns the error of write or ctx, raftstore.ErrNotLeader, or
// one of the errors of SetTotals.
func (h *Host) Tasks(ctx context.Context, id string, c *api.TaskConnection, write func(...api.TaskMessage) error) error {
	tasks, err := h.tasksOf(ctx, id)
	if err != nil {
		return err
	}
	shown := ""
	err = tasks.stream(ctx, c, func(batch ...api.TaskMessage) error {
		a, found := h.cfg.State.App(id)
		if !found {
			return errAppEnded
		}
		// Nothing else about the application is of interest to its driver.
		if now := stateOf(a) + " " + strings.Join(h.nodes(), " "); now != shown {
			shown = now
			if st, err := h.App(h.cfg.State.View(), id); err == nil {
				batch = append(batch, api.TaskMessage{App: &st})
			}
		}
		if err := write(batch...); err != nil || !a.Over() {
			return err
		}
		return errAppEnded
	})
	if a, found := h.cfg.State.App(id); errors.Is(err, raftstore.ErrNotLeader) && found && a.Over() {
		st, err := h.App(h.cfg.State.View(), id)
		if err != nil {
			return err
		}
		return write(api.TaskMessage{App: &st})
	}
	if errors.Is(err, errAppEnded) {
		return nil
	}
	return err
}

func (h *Host) nodes() []string {
	if h.cfg.Nodes == nil {
		return nil
	}
	return h.cfg.Nodes()
}

// AnswerTasks processes the driver's reply to the messages from Tasks. It is safe to repeat. Errors:
// those of Tasks; *fsm.RefusedError with CodeConflict if the driver must reconnect.
func (h *Host) AnswerTasks(ctx context.Context, id string, a *api.TaskAnswer) (api.TaskReceipt, error) {
	tasks, err := h.tasksOf(ctx, id)
	if err != nil {
		return api.TaskReceipt{}, err
	}
	receipt, err := tasks.take(a)
	if err != nil {
		return receipt, err
	}
	if a.Revive {
		tasks.fine.ReviveOffers()
	}
	tasks.fine.ShutDown(a.Shutdown...)
	return receipt, tasks.fine.KillTasks(ctx, a.Kill...)
}

// tasksOf returns the connection to the driver of an application in fine-grained mode.
func (h *Host) tasksOf(ctx context.Context, id string) (*remoteTasks, error) {
	a, err := h.app(ctx, id)
	if err != nil {
		return nil, err
	}
	e := h.entry(a)
	if e.err != nil {
		return nil, e.err
	}
	if e.tasks == nil {
		return nil, &fsm.RefusedError{Code: fsm.CodeMalformed, Message: "this application is not in fine-grained mode (spark.mesos.coarse=false)"}
	}
	return e.tasks, nil
}
