package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// workload draws commands for a few schedules and users that compete for a short queue, mixed with all other
// commands.
type workload struct {
	entries
	pick  func(string, int) int
	ticks []*fsmpb.AdvanceSchedule // all so far, for a former leader to repeat
	slot  int64                    // the latest regular time of any schedule
}

func oneOf[T any](c *workload, of ...T) T { return of[c.pick("one", len(of))] }

func (c *workload) oneIn(n int) bool { return c.pick("chance", n) == 0 }

func (c *workload) user() string { return oneOf(c, "ann", "bob", "eve") }

func (c *workload) command(s *State) (Number, proto.Message) {
	v := s.View()
	switch state := s.Framework().State; {
	case c.count == 1 && c.oneIn(8):
		return fsmpb.NumberImportDriver, importOf("i-1", DriverRunning, 1)
	case c.count == 1 && c.oneIn(8):
		return fsmpb.NumberImportDrivers, &fsmpb.ImportDrivers{Drivers: []*fsmpb.ImportDriver{importOf("i-1", DriverQueued, 0),
			importOf("i-2", DriverRetrying, 2)}}
	case state == FrameworkNew && !c.oneIn(4):
		return fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: cmp.Or(s.Framework().ID, "fw-a")}
	case (state == FrameworkRemoved || state == FrameworkTornDown) && c.oneIn(3):
		return fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkReset}
	case s.Framework().Retired && c.oneIn(5):
		return fsmpb.NumberSetRetired, &fsmpb.SetRetired{}
	case c.count%97 == 0 && c.set() >= CommandSince(fsmpb.NumberSetRetired):
		return fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true}
	case c.count%89 == 0 && c.set() >= CommandSince(fsmpb.NumberSetOwner):
		owner := &fsmpb.SetOwner{FrameworkId: s.Framework().ID, Generation: uint64(c.pick("generation", 4)), Replaces: "A"}
		if c.oneIn(2) {
			owner.YieldTo = "B"
		} else {
			owner.Unconfirmed = c.count%2 == 0
		}
		return fsmpb.NumberSetOwner, owner
	case v.records.webhooks.Len() > 0 && c.oneIn(10): // few logs have a webhook, so those must use it
		return c.webhook()
	case v.Policy().MaxDrivers > 5 && c.oneIn(4):
		return fsmpb.NumberSetPolicy, c.policy()
	}
	switch n := c.pick("kind", 100); {
	case n < 32:
		return c.schedule(v)
	case n < 78:
		return c.work(v)
	case n < 86:
		return c.operate()
	case n < 89:
		return c.rare(s, c.driver(s, c.pick), c.pick)
	case n < 95:
		return c.app(s, c.pick)
	}
	if number, body := c.body(s, c.pick); number != 0 {
		return number, body
	}
	return c.app(s, c.pick)
}

func (c *workload) policy() *Policy {
	return &Policy{
		MaxDrivers: oneOf[int32](c, 1, 1, 2, 2, 3, 5), MaxDriversCountsLaunched: c.oneIn(10), RetainedDrivers: 5, MaxRetries: 2,
		RetryWaitMaxS: 60, DedupWindow: 2, QueuePriorities: []*fsmpb.QueuePriority{{Queue: "batch", Priority: oneOf(c, -1.0, 1)}},
	}
}

func (c *workload) submission() *fsmpb.SubmitDriver {
	d := &fsmpb.SubmitDriver{
		IdPrefix: "d-", User: c.user(), Queue: oneOf(c, "", "", "batch"), Cores: oneOf(c, 1.0, 1, 2), MemMib: 1024,
		Supervise: c.oneIn(5), Spec: []byte{oneOf[byte](c, 1, 2)}, Name: oneOf(c, "x", "x", "y"),
	}
	if c.oneIn(4) {
		d.TimeLimits = &TimeLimits{RunMs: oneOf[int64](c, 0, 9000), QueueMs: oneOf[int64](c, 0, 9000), KeepMs: oneOf[int64](c, 0, 9000)}
	}
	if c.oneIn(6) && c.set() >= commandset.SharingSince {
		d.ExecutorCores = 1
	}
	return d
}

// operate draws a change of the limits or the tokens.
func (c *workload) operate() (Number, proto.Message) {
	switch user := c.user(); c.pick("operate", 10) {
	case 0:
		return fsmpb.NumberSetPolicy, c.policy()
	case 1:
		return fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: newToken(user, RoleSubmit), ValidMs: oneOf[int64](c, 0, 9000)}
	case 2:
		return fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: user}
	case 3:
		return fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{Hashes: [][]byte{secretOf(user)}}
	case 4:
		if c.set() >= CommandSince(fsmpb.NumberSetWebhook) {
			return c.webhook()
		}
	case 5:
		if c.set() < commandset.AgentExclusionsSince {
			break
		}
		if c.oneIn(2) {
			return fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{AgentId: oneOf(c, "", "a1"), Host: "h", Paused: c.oneIn(2)}
		}
		return fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Next: &AgentExclusion{AgentId: oneOf(c, "a1", "a2"), UntilMs: 1}}
	}
	q := oneOf(c, &Quota{User: AnyUser}, &Quota{User: AnyUser}, &Quota{User: c.user()}, &Quota{Queue: oneOf(c, defaultQueue, "batch")})
	q.Running, q.Cores, q.TotalCores, q.Paused = oneOf[uint32](c, 0, 1, 1, 2), oneOf(c, 0.0, 0, 2), oneOf(c, 0.0, 0, 3), c.oneIn(8)
	if q.Queue == "" {
		return fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}
	}
	q.GuaranteedCores, q.Firm = oneOf(c, 0.0, 2, 2), c.oneIn(3)
	change := &fsmpb.SetQuota{Quota: q, ClearGuaranteedCores: c.oneIn(2), ClearFirm: c.oneIn(4)}
	if c.set() >= commandset.QueueMembersSince && c.oneIn(3) {
		q.StandIn, change.ClearStandIn = c.oneIn(2), c.oneIn(2)
		*oneOf(c, &q.AllowedUsers, &change.AddUsers, &change.RemoveUsers) = []string{oneOf(c, "ann", "bob")}
	}
	return fsmpb.NumberSetQuota, change
}

// work draws a step in the life of a driver, which may be a run.
func (c *workload) work(v *View) (Number, proto.Message) {
	from := func(indexes ...func(func(*Driver) bool)) *Driver {
		var all []*Driver
		for _, scan := range indexes {
			all = slices.AppendSeq(all, scan)
		}
		if len(all) == 0 {
			return &Driver{ID: "nobody", NextAttempt: 1}
		}
		return oneOf(c, all...)
	}
	switch c.pick("work", 21) {
	case 16:
		if c.set() >= CommandSince(fsmpb.NumberAddFile) {
			return fsmpb.NumberAddFile, addFile(oneOf(c, someHash, otherHash), oneOf(c, "ann", "bob"), 60)
		}
	case 17:
		if c.set() >= CommandSince(fsmpb.NumberPruneFiles) && c.oneIn(2) {
			return fsmpb.NumberPruneFiles, &fsmpb.PruneFiles{User: c.user()}
		}
		if c.set() >= CommandSince(fsmpb.NumberAddFile) {
			return fsmpb.NumberUpdateFiles, oneOf(c, &fsmpb.UpdateFiles{Expire: filesToPB(v)}, &fsmpb.UpdateFiles{Prune: filesToPB(v)})
		}
	case 18, 19, 20:
		d := c.submission()
		if old := from(v.Active, v.Retrying); old.Name != "" {
			d.User, d.Name = old.User, old.Name
		}
		d.Replace = true
		return fsmpb.NumberSubmitDriver, d
	case 15: // this matters after a restore
		if d := from(v.Active); c.set() >= commandset.AdoptedIdentitySince {
			return fsmpb.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: []*fsmpb.Launch{{TaskId: TaskID(d.ID, d.NextAttempt-1),
				FrameworkId: "f"}}}
		}
	case 0, 1, 2, 3:
		d := from(v.Waiting, v.Retrying)
		return fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
			DriverId: d.ID, Attempt: d.NextAttempt, TaskId: TaskID(d.ID, d.NextAttempt), AgentId: "a",
		}}}
	case 4, 5, 6, 7:
		d := from(v.Active)
		state := oneOf(c, fsmpb.TaskRunning, fsmpb.TaskFinished, fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskKilled, fsmpb.TaskDropped)
		return fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*Status{{TaskId: TaskID(d.ID, d.NextAttempt-1),
			State: int32(state)}}}
	case 8, 11, 12:
		return fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: from(v.Waiting, v.Retrying, v.Active).ID}
	case 9:
		return fsmpb.NumberExpireDrivers, &fsmpb.ExpireDrivers{DriverIds: []string{from(v.Expiring).ID, from(v.Expiring).ID}}
	case 10:
		d := c.submission()
		d.Repeats, d.Once = from(v.Finished).ID, c.oneIn(2)
		return fsmpb.NumberSubmitDriver, d
	}
	return fsmpb.NumberSubmitDriver, c.submission()
}

// schedule draws a command for a schedule. No regular time is requested twice, except by a repeated tick.
func (c *workload) schedule(v *View) (Number, proto.Message) {
	name := oneOf(c, "a", "a", "b", "b", "c")
	s, found := v.records.schedules.Get(name)
	if !found {
		s = &Schedule{Name: name}
	}
	revision := s.Revision + uint64(c.pick("wrong revision", 10)/9)
	switch n := c.pick("schedule command", 30); {
	case n < 2 || !found && !c.oneIn(8):
		set := newSchedule(name, oneOf(c, schedule.Overlaps...))
		set.Cron, set.Keep, set.Driver = oneOf(c, set.Cron, "@every 1m"), oneOf[uint32](c, 1, 3), c.submission()
		return fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: set, Revision: revision, AtMs: c.now}
	case n < 4 || s.Paused && c.oneIn(4):
		return fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: name, Paused: !s.Paused && c.oneIn(2), AtMs: c.now}
	case n < 5 && c.oneIn(2):
		return fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: name, Revision: oneOf(c, 0, revision)}
	case n < 6:
		return fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: name, Owner: c.user()}
	case n < 7:
		return fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: name}
	case n < 9 && len(s.uncertain()) > 0 && c.set() >= commandset.ScheduleRunsSince:
		return fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, Kind: string(fsmpb.RunAgain), TimesMs: []int64{oneOf(c, s.uncertain()...)}}
	case n < 15 && c.set() >= commandset.ScheduleRunsSince:
		first := int64(1+c.pick("first", 4)) * minuteMs
		times := []int64{first, first + minuteMs, first + 2*minuteMs}
		times = times[:1+c.pick("times", 3)]
		return fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{
			Name: name, Kind: string(fsmpb.RunBackfill), TimesMs: times, IgnorePause: c.oneIn(5), Period: len(times) > 1,
		}
	case n < 16:
		first := int64(c.count) * 2
		return fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{first, first + 1}[:1+c.pick("times", 2)]}
	case n < 18 && len(c.ticks) > 0:
		return fsmpb.NumberAdvanceSchedule, oneOf(c, c.ticks[max(len(c.ticks)-3, 0):]...)
	}
	c.slot = max(c.slot, startMs) + 3*minuteMs
	tick := &fsmpb.AdvanceSchedule{Name: name, Revision: revision, DueMs: s.NextMs, RunMs: s.NextMs, NextMs: c.slot}
	switch {
	case s.NextMs == 0:
	case c.oneIn(10):
		tick.Missed, tick.MissedMs, tick.RunMs = 1, s.NextMs, oneOf(c, 0, s.NextMs+minuteMs)
	case c.oneIn(10):
		tick.UncertainMs, tick.RunMs = []int64{s.NextMs}, s.NextMs+minuteMs
	}
	c.ticks = append(c.ticks, tick)
	return fsmpb.NumberAdvanceSchedule, tick
}
