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
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file has what a leader does after a backup has been restored; settleRestoredRuns does the same for schedules.
//
// Mesos may run attempts that were launched after the backup was made. The state machine adopts them from their
// statuses, but a status lacks the attempt's identity: the hash of its secret and its framework id. Without them, the
// driver cannot register an application. So every task carries its identity in a label, and confirmLaunches reads the
// labels back from the master. If the backup is of another framework, the leader also tears down the framework that the
// cluster had before.

// identityKey is the label in which a task carries the random parts of its launch intent, so that they outlive
// the restore of an older backup: the hash of its secret, and the suffix of its framework id. Neither helps
// anybody to authenticate.
const identityKey = "ha-dispatcher.identity"

// identityValue matches the value of the label identityKey: a SHA-256 in hex, and the suffix that buildTask adds after a restore.
// Either may be missing.
var identityValue = regexp.MustCompile(`^([0-9a-f]{64})?(-[A-Z2-7]{8})?$`)

// identityLabels returns the label for a launch by the framework frameworkID, or nil if nothing in the launch is
// random.
func identityLabels(frameworkID string, l *fsmpb.Launch) []mesos.Label {
	value := hex.EncodeToString(l.SecretHash) + strings.TrimPrefix(l.FrameworkId, frameworkID+"-"+l.TaskId)
	if value == "" {
		return nil
	}
	return []mesos.Label{{Key: identityKey, Value: &value}}
}

// launchOf is the inverse of identityLabels: it rebuilds the intent of a running task. A submission can set the label
// too, but cannot name another driver's framework with it, because the resulting framework id always contains the
// task's own id.
func launchOf(frameworkID string, t mesosapi.Task) *fsmpb.Launch {
	l := &fsmpb.Launch{TaskId: t.ID, AgentHost: fsmpb.Clip(t.Host, maxHostBytes)}
	if m := identityValue.FindStringSubmatch(t.Labels[identityKey]); m != nil && m[0] != "" {
		l.SecretHash, _ = hex.DecodeString(m[1]) // the pattern has checked it
		l.FrameworkId = frameworkID + "-" + t.ID + m[2]
	}
	return l
}

// runsUnconfirmed reports whether d is active, and may run with an identity that its restored record lacks. d may be
// nil.
func runsUnconfirmed(d *fsm.Driver) bool { return d != nil && d.Unconfirmed && d.State.Active() }

// confirmLaunches gives the drivers that run after a restore their identity back, and retries with backoff until none
// is unconfirmed. It keeps watching, because more tasks may be adopted later. If the state is not from a backup it
// returns at once, since a restore begins a new leadership.
func (l *Leader) confirmLaunches(ctx context.Context, w *framework.Writer) {
	feed := l.svc.state.Feed()
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}
	for ctx.Err() == nil && l.svc.state.Framework().Restored {
		seen := feed.Next()
		unconfirmed := make(map[string]bool)
		for d := range l.svc.state.View().Active {
			if runsUnconfirmed(d) {
				unconfirmed[d.Current().TaskID] = true
			}
		}
		if len(unconfirmed) == 0 {
			backoff.Reset()
			awaitChange(ctx, feed, seen, time.Hour, func(c *fsm.Change) bool { return runsUnconfirmed(c.Driver) })
			continue
		}
		if !backoff.Wait(ctx) || !l.engine.Status().Subscribed { // the pause also lets more adoptions join the batch
			continue
		}
		if err := l.confirmTasks(ctx, w, unconfirmed); err != nil && ctx.Err() == nil {
			l.logger.Warn("drivers that were started before the restore may be unable to register applications; retrying", "error", err)
		}
	}
}

// confirmTasks asks the master for the framework's tasks, and commits the identity of those whose ids are in
// unconfirmed. It returns an error if the master does not list all of them.
func (l *Leader) confirmTasks(ctx context.Context, w *framework.Writer, unconfirmed map[string]bool) error {
	frameworkID := l.svc.state.Framework().ID
	tasks, err := l.svc.cfg.LiveTasks(ctx, frameworkID)
	if err != nil {
		return err
	}
	var launches []*fsmpb.Launch
	for _, t := range tasks {
		// The state machine also ignores a task that is not the current attempt of an unconfirmed driver.
		if unconfirmed[t.ID] {
			launches = append(launches, launchOf(frameworkID, t))
		}
	}
	if err := l.svc.cfg.failpoint(ctx, FailLaunchesRead); err != nil {
		return err
	}
	for batch := range slices.Chunk(launches, maxLaunchesPerEntry) {
		if err := w.Do(ctx, fsmpb.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: batch}); err != nil {
			return err
		}
	}
	if missing := len(unconfirmed) - len(launches); missing > 0 {
		return fmt.Errorf("the Mesos master does not list %d of their tasks; if they still run, let the nodes' principal view them", missing)
	}
	return nil
}

// tearDownTimeout is how long the leader tries to remove the former framework.
const tearDownTimeout = 10 * time.Second

// tearDownFormerFramework removes the cluster's previous framework from Mesos after the restore of a backup with a
// different one, because its tasks are no longer known here. A failure is only logged, so that it cannot keep the
// cluster from subscribing.
func (l *Leader) tearDownFormerFramework(ctx context.Context, w *framework.Writer, id string) {
	ctx, cancel := context.WithTimeout(ctx, tearDownTimeout)
	defer cancel()
	m, err := l.svc.cfg.NewMesos(id, l.svc.log.VerifyLeader)
	if err == nil {
		var watch sync.WaitGroup
		watch.Go(func() { l.endOwnerCheckIfUnreachable(ctx, w, m) })
		err = framework.TearDown(ctx, l.svc.log, m, id)
		cancel()
		watch.Wait()
	}
	if err != nil {
		l.logger.Warn("could not remove the framework from before the restore; if Mesos still lists it, and no other cluster "+
			"uses it, tear it down there", "framework", id, "error", err)
	}
}

// endOwnerCheckIfUnreachable ends the owner check once the client m has failed to reach Mesos, by recording the
// framework as disconnected. Submissions wait for that check, and would otherwise be held up for the whole teardown. It
// polls until the check has ended or ctx is done.
func (l *Leader) endOwnerCheckIfUnreachable(ctx context.Context, w *framework.Writer, m Mesos) {
	for retry.Sleep(ctx, 100*time.Millisecond) && frameworkid.IsCheckingOwner(l.svc.state.Framework().Message) {
		if err := m.Status().Err; err != nil {
			event := &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, Message: err.Error()}
			_ = w.Do(ctx, fsmpb.NumberFrameworkEvent, event) // the loop tries again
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
