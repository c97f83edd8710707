package backend

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// program is what a backend knows about the Program that it belongs to.
type program struct {
	version       uint32        // this node's raftstore.Config.Version
	agreed        func() uint32 // the lowest version among the members
	agreedAtOpen  uint32        // that version when this node was opened; 0 in coarse-grained mode
	reportRunning bool
}

// upgrading reports whether some members still run an earlier release of the program than this node.
func (p program) upgrading() bool { return p.agreed != nil && p.agreed() < p.version }

// workerRelease returns the mark of the workers that may get tasks: the number of versions since the first in the log.
// It starts at 0, so that an upgrade of this library alone keeps the workers that have no mark.
func (c *application) workerRelease(a *fsm.App) uint32 {
	first := a.Options.GetFirstRelease()
	if first == 0 || c.program.agreed == nil {
		return 0
	}
	return max(c.program.agreed(), first) - first
}

// options returns this node's choices that Apply has to know.
func (c *application) options() (maxBackoffMs int64, reportRunning bool) {
	if w := c.cfg.Worker; w != nil {
		maxBackoffMs = w.MaxBackoff.Milliseconds()
	}
	return maxBackoffMs, c.program.reportRunning
}

// checkOptions returns ErrOldMember if there are options that the log cannot record.
func (c *application) checkOptions(ctx context.Context) error {
	never := func() bool { return false }
	switch backoff, running := c.options(); {
	case backoff > 0:
		return c.awaitSet(ctx, commandset.AppOptionsSince, "Worker.MaxBackoff", never)
	case running:
		return c.awaitSet(ctx, commandset.AppOptionsSince, "Program.ReportRunning", never)
	}
	return nil
}

// commitOptions commits the leader's options if the log has others. During an upgrade it waits for the last member,
// because the earlier release would not expect their effects.
func (c *application) commitOptions(ctx context.Context, w *framework.Writer) error {
	a, found := c.app()
	backoff, running := c.options()
	if !found || a.Stopped {
		return nil
	}
	first := cmp.Or(a.Options.GetFirstRelease(), c.program.agreedAtOpen)
	switch have := a.Options; {
	case backoff == have.GetMaxBackoffMs() && running == have.GetReportRunning() && first == have.GetFirstRelease():
		return nil
	case c.program.upgrading() || c.needs(commandset.AppOptionsSince) != nil:
		return nil
	}
	again := registrationOf(a)
	again.Options = &fsmpb.AppOptions{MaxBackoffMs: backoff, ReportRunning: running, FirstRelease: first}
	_, err := w.Write(ctx, fsm.NumberRegisterApp, again) // only refused if the application has just been stopped
	return err
}

// awaitSet returns ErrOldMember unless all members know the command set that an option needs, or needless returns true.
// It first waits for up to RequestWait, because a node that has just joined or been upgraded learns the set a little later.
func (c *application) awaitSet(ctx context.Context, set uint32, option string, needless func() bool) error {
	const pause = 20 * time.Millisecond
	for waited := time.Duration(0); ; waited += pause {
		old := c.needs(set)
		if old == nil || needless() {
			return nil
		}
		if err := c.cfg.Log.WaitLeader(ctx); err != nil {
			return err
		}
		if waited >= c.cfg.RequestWait {
			return fmt.Errorf("%s: %w", option, old)
		}
		if !retry.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// checkpoints returns the choice that was recorded at registration, and warns if the property contradicts it.
func (c *application) checkpoints() bool {
	a, found := c.app()
	recorded := found && a.Checkpoint
	if recorded != c.settings.Framework.Checkpoint && sparkconf.Checkpoint.IsSet(c.settings.conf) {
		c.cfg.Logger.Warn(sparkconf.Checkpoint.Name+" cannot change after registration; to change it, register a new application",
			"checkpoint", recorded)
	}
	return recorded
}

// checkCheckpoint returns ErrOldMember if a new application explicitly asks for checkpointing, but the log
// cannot record that.
func (c *application) checkCheckpoint(ctx context.Context) error {
	if !c.settings.Framework.Checkpoint || !sparkconf.Checkpoint.IsSet(c.settings.conf) {
		return nil
	}
	return c.awaitSet(ctx, commandset.AgentRestartsSince, sparkconf.Checkpoint.Name, c.registered)
}
