package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file adds up what each user has held in each queue on each day, in UTC. An attempt or an executor is counted
// from its launch to its end, as for View.Cost. While it is live, readers count it from its record. The entry that ends it
// adds it to the memos of the table dailyUsage, so it is always in exactly one of the two places.
//
// Going back in time can make a record live again. So it first adds all live records to the memos, and leaves a gap in
// scalars.counted. Records are counted only from the end of the latest gap.

// DailyUsage is what one user has held in one queue on one day.
type DailyUsage = fsmpb.DailyUsage

// The limits decide what the state contains, so changing one needs a new command set.
const (
	// UsageDays is how many days the totals are kept: the current month, and the 13 before it.
	UsageDays = 428
	// maxUsageBytesPerDay is room for about 500 pairs of a queue and a user. Further pairs share one memo, so that a flood of
	// names cannot evict the totals of other days.
	maxUsageBytesPerDay = 128 << 10
	maxUsageGaps        = 100
)

// holding is an attempt, an executor or a task, with whom it is counted for.
type holding struct {
	Usage
	sinceMs       int64
	queue, user   string
	withoutPlugin bool
}

// holding returns the current attempt of an active driver. Shell commands and drivers with the plug-in get a secret.
func (d *Driver) holding() holding {
	a := d.Current()
	queue, user := d.queueAndOwner()
	return holding{d.Usage(), a.LaunchedMs, queue, user, len(a.SecretHash) == 0}
}

// holding returns an executor or a task of the application, which has held u since sinceMs.
func (a *App) holding(u Usage, sinceMs int64) holding {
	return holding{Usage: u, sinceMs: sinceMs, queue: a.Owner.GetQueue(), user: a.Owner.GetUser()}
}

// holdings visits all that is live and has an owner.
func (t *trees) holdings(visit func(holding)) {
	for _, d := range t.active.Scan {
		visit(d.holding())
	}
	for _, a := range t.apps.Scan {
		if a.Owner != nil {
			t.heldBy(a, func(u Usage, sinceMs int64) { visit(a.holding(u, sinceMs)) })
		}
	}
}

// split visits the part of h on each day between fromMs and toMs. It reuses the message.
func (h holding) split(fromMs, toMs int64, visit func(*DailyUsage)) {
	part := &DailyUsage{Queue: h.queue, User: h.user}
	for ms := max(h.sinceMs, fromMs, toMs-UsageDays*dayMs); ms < toMs; ms = (part.Day + 1) * dayMs {
		part.Day = ms / dayMs
		heldMs := min(toMs, (part.Day+1)*dayMs) - ms
		part.CoreMs, part.MibMs = h.times(heldMs)
		if h.withoutPlugin {
			part.WithoutPluginMs = heldMs
		}
		visit(part)
	}
}

// countedSinceMs returns the time from which live records are counted.
func (s *scalars) countedSinceMs() int64 {
	if gaps := s.counted.GetGaps(); len(gaps) > 0 {
		return gaps[len(gaps)-1].ToMs
	}
	return 0
}

// beginCounting records that the totals begin with this entry, unless they have begun or must wait for an upgrade.
func (t *txn) beginCounting() {
	if t.scalars.counted == nil && t.set >= commandset.UsageTotalsSince {
		t.scalars.counted = &fsmpb.CountedTime{BeganMs: t.timeMs}
	}
}

// countEnd adds something that ends now to the totals.
func (t *txn) countEnd(h holding) {
	if t.set >= commandset.UsageTotalsSince {
		h.split(t.scalars.countedSinceMs(), t.timeMs, t.addUsage)
	}
}

// countAttempt adds the current attempt of old to the totals if next, the driver's next version, has ended or replaced it.
func (t *txn) countAttempt(old, next *Driver) {
	if old.State.Active() && (!next.State.Active() || next.Current().LaunchedMs != old.Current().LaunchedMs) {
		t.countEnd(old.holding())
	}
}

// countJob adds a job that starts now to the totals.
func (t *txn) countJob(j job) {
	if t.set >= commandset.UsageTotalsSince {
		queue, user := j.queueAndOwner()
		t.addUsage(&DailyUsage{Day: t.timeMs / dayMs, Queue: queue, User: user, Jobs: 1})
	}
}

// dayPrefix returns the beginning of the keys of a day's memos. On its own, it is the key of the memo that has Others set.
func dayPrefix(day int64) string { return string(binary.BigEndian.AppendUint32(nil, uint32(day))) }

// dayOfKey returns the dayPrefix of a key.
func dayOfKey(key string) string { return key[:min(len(key), 4)] }

// addUsage adds part to its memo.
func (t *txn) addUsage(part *DailyUsage) {
	table, day := t.records.memos[dailyUsage].byKey, dayPrefix(part.Day)
	key := day + strconv.Itoa(len(part.Queue)) + ":" + part.Queue + part.User
	sum := &DailyUsage{Day: part.Day, Queue: part.Queue, User: part.User}
	if _, found := table.Get(key); !found && t.records.usageBytes(day)+len(key)+proto.Size(sum) > maxUsageBytesPerDay {
		key, sum = day, &DailyUsage{Day: part.Day, Others: true}
	}
	if m, found := table.Get(key); found {
		m.decode(sum)
	}
	sum.CoreMs += part.CoreMs
	sum.MibMs += part.MibMs
	sum.Jobs += part.Jobs
	sum.WithoutPluginMs += part.WithoutPluginMs
	t.keepMemo(dailyUsage, key, sum)
}

// usageBytes returns the size of the memos whose keys begin with a dayPrefix.
func (t *trees) usageBytes(day string) (size int) {
	t.memos[dailyUsage].byKey.Ascend(day, func(key string, m *memo) bool {
		sameDay := dayOfKey(key) == day
		if sameDay {
			size += m.size(dailyUsage)
		}
		return sameDay
	})
	return size
}

// interruptCounting is the step of goBack for the totals. Nobody knows what has run since the state's latest entry, so
// that time becomes a gap.
func (s *State) interruptCounting(now Present) {
	if now.CommandSet < commandset.UsageTotalsSince {
		return
	}
	nowMs := max(s.scalars.timeMs, now.State.scalars.timeMs)
	if !now.Time.IsZero() {
		nowMs = now.Time.UnixMilli()
	}
	t := &txn{State: s, timeMs: min(s.scalars.timeMs, nowMs), set: now.CommandSet}
	t.closeTotals(s.View(), nowMs)
}

// closeTotals adds the live records of v to the totals, and counts nothing from now until resumeMs.
func (t *txn) closeTotals(v *View, resumeMs int64) {
	t.beginCounting()
	v.records.holdings(t.countEnd)
	gaps := append(slices.Clone(t.scalars.counted.Gaps), &fsmpb.UncountedTime{FromMs: t.timeMs, ToMs: resumeMs})
	if len(gaps) > maxUsageGaps {
		gaps = slices.Replace(gaps, 0, 2, &fsmpb.UncountedTime{FromMs: gaps[0].FromMs, ToMs: gaps[1].ToMs})
	}
	t.scalars.counted = &fsmpb.CountedTime{BeganMs: t.scalars.counted.BeganMs, Gaps: gaps}
}

// keepUsage is the step of keepFrom for the totals. The present ones reach up to the restore, so they leave a gap of no length.
// The archive only adds the days that they lack.
func (t *txn) keepUsage(present *View) {
	if present.scalars.counted == nil {
		return
	}
	archived := valuesWhere(t.records.memos[dailyUsage].byAge, func(*memo) bool { return true })
	for _, m := range archived {
		t.records.deleteMemo(dailyUsage, m.key)
	}
	for _, m := range present.records.memos[dailyUsage].byAge.Scan {
		t.records.addMemo(dailyUsage, new(*m))
	}
	atRestore := *t
	atRestore.timeMs = cmp.Or(t.scalars.countedSinceMs(), t.timeMs)
	t.scalars.counted = present.scalars.counted
	atRestore.closeTotals(present, atRestore.timeMs)
	hasDay := map[string]bool{}
	for key := range t.records.memos[dailyUsage].byKey.Scan {
		hasDay[dayOfKey(key)] = true
	}
	for _, m := range slices.DeleteFunc(archived, func(m *memo) bool { return hasDay[dayOfKey(m.key)] }) {
		t.records.addMemo(dailyUsage, new(*m))
	}
}

// CountedTime says since when there are totals, and which gaps they have. It is nil until all members keep totals, and must not
// be modified.
func (v *View) CountedTime() *fsmpb.CountedTime { return v.scalars.counted }

// DailyUsage visits the usage from the first to the last day, including that of what is live at nowMs. Days count from 1970.
// The caller must add up the parts, which come in no particular order, and must not keep or modify them.
func (v *View) DailyUsage(first, last, nowMs int64, visit func(*DailyUsage)) {
	visitShown := func(part *DailyUsage) {
		if v.reader.sees(part.Queue, part.User) {
			visit(part)
		}
	}
	part := new(DailyUsage)
	v.records.memos[dailyUsage].byKey.Ascend(dayPrefix(first), func(_ string, m *memo) bool {
		m.decode(part)
		if part.Day <= last {
			visitShown(part)
		}
		return part.Day <= last
	})
	fromMs, toMs := max(first*dayMs, v.scalars.countedSinceMs()), min((last+1)*dayMs, nowMs)
	v.records.holdings(func(h holding) { h.split(fromMs, toMs, visitShown) })
}
