package backend

import (
	"cmp"
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Some choices in a node's configuration change what the state machine does, such as Worker.MaxBackoff. Every node must
// apply the log alike, so these options take effect only once they are committed.

// programInfo is what a backend knows about the Program that it belongs to. A version here is the program's
// raftstore.Config.Version, not a command set.
type programInfo struct {
	version          uint32        // the program's version on this node
	minVersion       func() uint32 // returns the lowest version among the members; nil without a Program
	minVersionAtOpen uint32        // minVersion when this node was opened; 0 in coarse-grained mode
	reportRunning    bool          // see Program.ReportRunning
}

// isUpgrading reports whether some members still run an earlier release of the program than this node.
func (p programInfo) isUpgrading() bool { return p.minVersion != nil && p.minVersion() < p.version }

// workerRelease returns the release of the workers that may get tasks, counted in versions since the first one in the
// log. It is added to each executor's fingerprint, so workers are replaced once all members have a new version. It
// starts at 0, so that an upgrade of this library alone keeps the workers whose fingerprint includes no release.
func (app *application) workerRelease(a *fsm.App) uint32 {
	first := a.Options.GetFirstRelease()
	if first == 0 || app.program.minVersion == nil {
		return 0
	}
	return max(app.program.minVersion(), first) - first
}

// options returns this node's Worker.MaxBackoff and Program.ReportRunning, which the state machine has to know.
func (app *application) options() (maxBackoffMs int64, reportRunning bool) {
	if w := app.cfg.Worker; w != nil {
		maxBackoffMs = w.MaxBackoff.Milliseconds()
	}
	return maxBackoffMs, app.program.reportRunning
}

// commitOptions commits the leader's options if they differ from those in the state. During an upgrade it does nothing
// until the last member has the new version, because the earlier release would not expect the options' effects.
func (app *application) commitOptions(ctx context.Context, w *framework.Writer) error {
	a, found := app.current()
	maxBackoffMs, reportRunning := app.options()
	if !found || a.Stopped {
		return nil
	}
	firstRelease := cmp.Or(a.Options.GetFirstRelease(), app.program.minVersionAtOpen)
	switch committed := a.Options; {
	case maxBackoffMs == committed.GetMaxBackoffMs() && reportRunning == committed.GetReportRunning() &&
		firstRelease == committed.GetFirstRelease():
		return nil
	case app.program.isUpgrading():
		return nil
	}
	register := registrationOf(a)
	register.Options = &fsmpb.AppOptions{MaxBackoffMs: maxBackoffMs, ReportRunning: reportRunning, FirstRelease: firstRelease}
	_, err := w.Write(ctx, fsmpb.NumberRegisterApp, register) // the state machine rejects it only if the application has just been stopped
	return err
}

// recordedCheckpoint returns whether the framework uses checkpointing, as committed at its registration. It warns if
// this node's property says otherwise.
func (app *application) recordedCheckpoint() bool {
	a, found := app.current()
	recorded := found && a.Checkpoint
	if recorded != app.settings.Framework.Checkpoint && sparkconf.Checkpoint.IsSet(app.settings.conf) {
		app.cfg.Logger.Warn(sparkconf.Checkpoint.Name+" cannot change after registration; to change it, register a new application",
			"checkpoint", recorded)
	}
	return recorded
}
