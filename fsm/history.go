package fsm

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
)

// This file decides which record is deleted when too many jobs have ended. Each restricted queue is one group, and all other
// jobs are another. The largest group gives up its oldest record, so one team cannot push out the records of a less busy one.
// Groups follow the current settings of the queues.

// endedDrivers holds drivers that have ended, and that count toward the same limit.
type endedDrivers struct {
	all     orderedMap[uint64, *Driver]                     // by FinishSeq
	byQueue orderedMap[string, orderedMap[uint64, *Driver]] // the same drivers; nil in a View, because only Apply needs it
}

func newEndedDrivers() endedDrivers {
	return endedDrivers{btree.NewMap[uint64, *Driver](treeDegree), btree.NewMap[string, orderedMap[uint64, *Driver]](treeDegree)}
}

// copy returns a copy-on-write copy for a View.
func (h endedDrivers) copy() endedDrivers { return endedDrivers{all: asMap(h.all).IsoCopy()} }

func (h endedDrivers) len() int { return h.all.Len() }

// set adds d, or overwrites an earlier version of it.
func (h endedDrivers) set(d *Driver) {
	queue, _ := d.queueAndOwner()
	drivers, found := h.byQueue.Get(queue)
	if !found {
		drivers = btree.NewMap[uint64, *Driver](treeDegree)
		h.byQueue.Set(queue, drivers)
	}
	drivers.Set(d.FinishSeq, d)
	h.all.Set(d.FinishSeq, d)
}

// remove removes d, and reports whether h had it.
func (h endedDrivers) remove(d *Driver) bool {
	if _, found := h.all.Delete(d.FinishSeq); !found {
		return false
	}
	queue, _ := d.queueAndOwner()
	drivers, _ := h.byQueue.Get(queue)
	drivers.Delete(d.FinishSeq)
	if drivers.Len() == 0 {
		h.byQueue.Delete(queue)
	}
	return true
}

// retentionGroup returns the group of a job: the name of its queue if that is restricted, or else "".
func (t *txn) retentionGroup(j job) string {
	queue, _ := j.queueAndOwner()
	if t.set < commandset.RetentionGroupsSince || len(t.records.quotaOf(Account{Queue: queue}).GetAllowedUsers()) == 0 {
		return ""
	}
	return queue
}

// recordGroup is a retention group while driversToForget runs.
type recordGroup struct {
	size   int
	oldest []*Driver // by FinishSeq
}

// driversToForget returns the next n drivers to delete from h, or all if it has fewer. Each is the oldest of the group that is then the
// largest. Of equally large groups, the one with the oldest driver gives way. ending is the driver that needs the room, or nil. It counts
// for its group already.
func (t *txn) driversToForget(h endedDrivers, n int, ending *Driver) (drivers []*Driver) {
	if n <= 0 {
		return nil
	}
	var groups []*recordGroup
	byName := map[string]*recordGroup{}
	for _, ofQueue := range h.byQueue.Scan {
		oldest := firstDrivers(ofQueue, n)
		name := t.retentionGroup(oldest[0])
		if byName[name] == nil {
			byName[name] = new(recordGroup)
			groups = append(groups, byName[name])
		}
		byName[name].size += ofQueue.Len()
		byName[name].oldest = append(byName[name].oldest, oldest...)
	}
	if ending != nil && byName[t.retentionGroup(ending)] != nil {
		byName[t.retentionGroup(ending)].size++
	}
	for _, g := range groups {
		slices.SortFunc(g.oldest, byFinishSeq)
	}
	for len(drivers) < n && len(groups) > 0 {
		g := slices.MinFunc(groups, func(a, b *recordGroup) int {
			return cmp.Or(cmp.Compare(b.size, a.size), byFinishSeq(a.oldest[0], b.oldest[0]))
		})
		drivers = append(drivers, g.oldest[0])
		g.size, g.oldest = g.size-1, g.oldest[1:]
		groups = slices.DeleteFunc(groups, func(g *recordGroup) bool { return len(g.oldest) == 0 })
	}
	return drivers
}

// firstDrivers returns the first n drivers of m, or all if it has fewer. n must be positive.
func firstDrivers(m orderedMap[uint64, *Driver], n int) (first []*Driver) {
	m.Scan(func(_ uint64, d *Driver) bool {
		first = append(first, d)
		return len(first) < n
	})
	return first
}

func byFinishSeq(a, b *Driver) int { return cmp.Compare(a.FinishSeq, b.FinishSeq) }

// nextAppToForget chooses one of the applications that have ended, by the rule of driversToForget. sizeOf returns what each counts for.
func (t *txn) nextAppToForget(ended []*App, sizeOf func(*App) int) *App {
	sizes := map[string]int{}
	for _, a := range ended {
		sizes[t.retentionGroup(a)] += sizeOf(a)
	}
	return slices.MinFunc(ended, func(a, b *App) int {
		return cmp.Or(cmp.Compare(sizes[t.retentionGroup(b)], sizes[t.retentionGroup(a)]), cmp.Compare(a.Seq, b.Seq))
	})
}

func countAsOne(*App) int { return 1 }

// forgetOldest deletes the drivers that driversToForget returns.
func (t *txn) forgetOldest(h endedDrivers, n int, ending *Driver) {
	for _, old := range t.driversToForget(h, n, ending) {
		h.remove(old)
		t.forgetDriver(old)
	}
}

// The limits of the history. They decide what the state contains, so changing one needs a new command set.
const (
	defaultHistoryDays = 30
	defaultHistoryMiB  = 144
	failureKeepMs      = 7 * dayMs
	// These estimate memory, like memoOverhead: that of an outcome beyond memo.size, and that of a decoded record and each of its
	// attempts beyond their encoding.
	outcomeOverhead = 96
	recordOverhead  = 1000
	attemptOverhead = 500
)

// historyLimits returns how long outcomes are kept, and how many bytes they and the kept failures may take.
func (t *txn) historyLimits() (ageMs int64, outcomeBytes, failureBytes int) {
	bytes := int(cmp.Or(t.scalars.policy.HistoryMib, defaultHistoryMiB)) << 20
	return int64(cmp.Or(t.scalars.policy.HistoryDays, defaultHistoryDays)) * dayMs, bytes - bytes/3, bytes / 3
}

// failureSize returns the bytes that the record of a kept failure counts for.
func failureSize(d *Driver) int {
	return proto.Size(driverToPB(d)) + recordOverhead + len(d.Attempts)*attemptOverhead
}

// isRecent reports whether d has ended within failureKeepMs. Earlier command sets have not noted that in log time.
func (t *txn) isRecent(d *Driver) bool {
	return t.scalars.clockMs-cmp.Or(d.FinishedClockMs, d.FinishedMs) <= failureKeepMs
}

// keepFailure moves a recent failure, which has had to give way, to trees.failed, so that it can still be resubmitted. Only other
// failures can push it out of there. It reports whether it has moved d.
func (t *txn) keepFailure(d *Driver) bool {
	if !t.keepsHistory() || !d.Failed() || !t.isRecent(d) {
		return false
	}
	next := *d
	next.KeptAsFailure = true
	t.updateSilently(d, &next)
	return true
}

// keptFailuresOf returns the runs of a schedule that are in trees.failed. Schedule.Runs no longer lists them.
func (t *trees) keptFailuresOf(schedule string) []*Driver {
	return valuesWhere(t.failed.all, func(d *Driver) bool { return d.scheduled() && d.Run.Schedule == schedule })
}

// forgetFailures deletes up to maxRecordsPerEntry kept failures that have expired or take too much memory.
func (t *txn) forgetFailures() {
	_, _, limit := t.historyLimits()
	for range maxRecordsPerEntry {
		switch _, oldest, found := t.records.failed.all.Min(); {
		case found && !t.isRecent(oldest):
			t.deleteDriver(oldest)
		case t.records.failedBytes > limit:
			t.deleteDriver(t.driversToForget(t.records.failed, 1, nil)[0])
		default:
			return
		}
	}
}

// forgetOutcomes deletes up to maxRecordsPerEntry outcomes that have expired or take too much memory. The largest table gives way,
// so other jobs cannot push out the few outcomes on which named runs depend.
func (t *txn) forgetOutcomes() {
	ageMs, limit, _ := t.historyLimits()
	for range maxRecordsPerEntry {
		table, largest := memoTables, driverOutcomes // memoTables stands for none
		total := 0
		for _, other := range outcomeTables {
			tab := &t.records.memos[other]
			if _, oldest, found := tab.byAge.Min(); found && t.scalars.clockMs-oldest.clockMs > ageMs {
				table = other
			}
			if tab.outcomeBytes() > t.records.memos[largest].outcomeBytes() {
				largest = other
			}
			total += tab.outcomeBytes()
		}
		if table == memoTables {
			if total <= limit {
				return
			}
			table = largest
		}
		_, oldest, _ := t.records.memos[table].byAge.Min()
		forgottenMs := &t.scalars.forgotten.DriverMs
		if table == appOutcomes {
			forgottenMs = &t.scalars.forgotten.AppMs
		}
		*forgottenMs = max(*forgottenMs, oldest.submittedMs)
		t.records.deleteMemo(table, oldest.key)
	}
}

// outcomeBytes returns the bytes that a table of outcomes counts for.
func (m *memos) outcomeBytes() int { return m.bytes + m.byAge.Len()*outcomeOverhead }
