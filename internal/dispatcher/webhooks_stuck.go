package dispatcher

import (
	"context"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// No command makes a job stuck, so the leader looks for such jobs. Each webhook remembers those that it has been told of,
// so that a new leader does not report them again.

const (
	stuckCheckInterval = 30 * time.Second
	// A driver is reported once stuckDriverChecks consecutive checks have found it, because a new leader needs a moment
	// to learn of the agents. An application is found as soon as it waits, so it needs stuckAppChecks: five minutes.
	stuckDriverChecks, stuckAppChecks = 2, 11
	// maxStuckPerEntry limits each list of an UpdateWebhook command. The rest is left to the next check.
	maxStuckPerEntry = 500
)

// reportStuckJobs runs until ctx is done.
func (l *Leader) reportStuckJobs(ctx context.Context, w *framework.Writer) {
	var previous map[string]int // the number of consecutive checks that have found a job, by id; nil before the first
	for retry.Tick(ctx, stuckCheckInterval) {
		v := l.svc.state.View()
		hooks := slices.Collect(v.Webhooks)
		if len(hooks) == 0 || v.Pause().GetRestored() {
			continue
		}
		current, found := make(map[string]int), make(map[*fsm.Webhook][]*fsm.Notice)
		for _, n := range l.stuckJobs(ctx, v) {
			current[n.Subject] = previous[n.Subject] + 1
			h := v.WebhookFor(n.Queue)
			_, reported := slices.BinarySearch(h.GetStuck(), n.Subject)
			if !reported && current[n.Subject] >= stuckDriverChecks && (n.Kind != fsmpb.NoticeAppStuck || current[n.Subject] >= stuckAppChecks) {
				found[h] = append(found[h], n)
			}
		}
		for _, h := range hooks {
			// Without Mesos, the leader cannot tell which jobs are still stuck.
			unstuck := slices.DeleteFunc(slices.Clone(h.Stuck), func(id string) bool {
				return previous == nil || previous[id]+current[id] > 0 || !l.Status().Subscribed
			})
			if len(found[h])+len(unstuck) > 0 {
				_ = w.Do(ctx, fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{ // the next check tries again
					Queue: h.Queue, Stuck: found[h][:min(len(found[h]), maxStuckPerEntry)], Unstuck: unstuck[:min(len(unstuck), maxStuckPerEntry)],
				})
			}
		}
		previous = current
	}
}

// stuckJobs returns a notice for each stuck driver, and for each application in client mode that waits for its only executor.
func (l *Leader) stuckJobs(ctx context.Context, v *fsm.View) (notices []*fsm.Notice) {
	cfg := &l.svc.cfg
	criteria := query.StuckCriteria{
		NowMs: cfg.Clock().UnixMilli(), KillGrace: cfg.Launch.KillGracePeriod, Impossible: l.impossibleDrivers(ctx, nil),
	}
	for _, d := range slices.Concat(slices.Collect(v.Active), slices.Collect(v.Waiting), slices.Collect(v.Retrying)) {
		if cause := criteria.Cause(v, d); cause != "" && !v.HeldByPause(d) {
			notices = append(notices, d.Notice(fsmpb.NoticeDriverStuck, cause))
		}
	}
	for a := range v.Apps {
		isPaused := slices.ContainsFunc(a.Accounts(), func(account fsm.Account) bool { return v.QuotaOf(account).GetPaused() })
		hasFailed := a.Framework.State == fsm.FrameworkRemoved
		if cfg.ExplainApp == nil || !a.InClientMode() || !lacksExecutor(v, a) || isPaused || hasFailed {
			continue
		}
		if p, err := cfg.ExplainApp(a.ID); err == nil && p.Reason != "" {
			notices = append(notices, a.Notice(fsmpb.NoticeAppStuck, "it has waited for an executor for five minutes"))
		}
	}
	return notices
}
