package dispatcher

import (
	"context"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

// identityKey is the label in which a task carries the random parts of its launch intent, so that they outlive
// the restore of an older backup: the hash of its secret, and the suffix of its framework id. Neither helps
// anybody to authenticate.
const identityKey = "ha-dispatcher.identity"

var identityValue = regexp.MustCompile(`^([0-9a-f]{64})?(-[A-Z2-7]{8})?$`)

// identityLabels returns the label for a launch by a framework, or none if nothing in the launch is random.
func identityLabels(frameworkID string, l *fsmpb.Launch) []mesos.Label {
	value := hex.EncodeToString(l.SecretHash) + strings.TrimPrefix(l.FrameworkId, frameworkID+"-"+l.TaskId)
	if value == "" {
		return nil
	}
	return []mesos.Label{{Key: identityKey, Value: &value}}
}

// launchOf is the inverse of identityLabels. A submission can set the label too, but cannot name another
// driver's framework with it.
func launchOf(frameworkID string, t operator.Task) *fsmpb.Launch {
	l := &fsmpb.Launch{TaskId: t.ID, AgentHost: fsm.Clip(t.Host, hostLimit)}
	if m := identityValue.FindStringSubmatch(t.Labels[identityKey]); m != nil && m[0] != "" {
		l.SecretHash, _ = hex.DecodeString(m[1]) // the pattern has checked it
		l.FrameworkId = frameworkID + "-" + t.ID + m[2]
	}
	return l
}

func runsUnconfirmed(d *fsm.Driver) bool { return d != nil && d.Unconfirmed && d.State.Active() }

// confirmLaunches gives the drivers that run after a restore their identity back. A restore begins a new leadership.
func (l *Leader) confirmLaunches(ctx context.Context, w *framework.Writer) {
	feed, backoff := l.svc.state.Feed(), retry.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}
	for ctx.Err() == nil && l.svc.state.Framework().Restored {
		seen, open := feed.Next(), make(map[string]bool)
		for d := range l.svc.state.View().Active {
			if runsUnconfirmed(d) {
				open[d.Current().TaskID] = true
			}
		}
		if len(open) == 0 || l.svc.commandSet() < commandset.AdoptedIdentitySince {
			backoff.Reset()
			awaitChange(ctx, feed, seen, time.Hour, func(c *fsm.Change) bool { return runsUnconfirmed(c.Driver) })
			continue
		}
		if !backoff.Wait(ctx) || !l.engine.Status().Subscribed { // the pause also gathers adoptions
			continue
		}
		if err := l.confirm(ctx, w, open); err != nil && ctx.Err() == nil {
			l.logger.Warn("drivers that were started before the restore may be unable to register applications; retrying", "error", err)
		}
	}
}

// confirm commits what Mesos says about the open tasks.
func (l *Leader) confirm(ctx context.Context, w *framework.Writer, open map[string]bool) error {
	frameworkID := l.svc.state.Framework().ID
	tasks, err := l.svc.cfg.LiveTasks(ctx, frameworkID)
	if err != nil {
		return err
	}
	var launches []*fsmpb.Launch
	for _, t := range tasks {
		// Apply also ignores a task that is not the current attempt of an unconfirmed driver.
		if open[t.ID] {
			launches = append(launches, launchOf(frameworkID, t))
		}
	}
	if err := l.svc.cfg.failpoint(ctx, FailLaunchesRead); err != nil {
		return err
	}
	for part := range slices.Chunk(launches, launchesPerEntry) {
		if err := w.Do(ctx, fsm.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: part}); err != nil {
			return err
		}
	}
	if missing := len(open) - len(launches); missing > 0 {
		return fmt.Errorf("the Mesos master does not list %d of their tasks; if they still run, let the nodes' principal view them", missing)
	}
	return nil
}

// endLimit is the time limit for removing the old framework after a restore.
const endLimit = 10 * time.Second

// endFramework removes the cluster's previous framework after the restore of an
// archive with a different one: its tasks are no longer known here.
func (l *Leader) endFramework(ctx context.Context, w *framework.Writer, id string) {
	ctx, cancel := context.WithTimeout(ctx, endLimit)
	defer cancel()
	m, err := l.svc.cfg.NewMesos(id, l.svc.log.VerifyLeader)
	if err == nil {
		var watch sync.WaitGroup
		watch.Go(func() { l.settleWithoutMesos(ctx, w, m) })
		err = framework.TearDown(ctx, l.svc.log, m, id)
		cancel()
		watch.Wait()
	}
	if err != nil {
		l.logger.Warn("the framework from before the restore is still registered with Mesos; tear it down there", "framework", id, "error", err)
	}
}

// settleWithoutMesos lets submissions go ahead after a restore, once a client has failed to reach Mesos.
func (l *Leader) settleWithoutMesos(ctx context.Context, w *framework.Writer, m Mesos) {
	for retry.Sleep(ctx, 100*time.Millisecond) && l.svc.state.Framework().Message == frameworkid.OwnerCheckMessage {
		if why := m.Status().Err; why != nil {
			event := &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, Message: why.Error()}
			_ = w.Do(ctx, fsm.NumberFrameworkEvent, event) // the loop tries again
		}
	}
}

// unchangedSinceRestore reports whether a driver comes from a backup, and has neither been launched nor ended since the restore.
func unchangedSinceRestore(d *fsm.Driver) bool {
	if d.State.Active() {
		return d.Current().Restored
	}
	return d.Unconfirmed && !d.State.Terminal()
}
