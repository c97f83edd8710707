package fsm

import (
	"cmp"
	"strconv"

	"github.com/tidwall/btree"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file has the B-trees that hold the state's records, the orders of their keys, and the thin wrappers through which
// the rest of the package uses them.

// trees holds the records and their indexes. The trees are copy-on-write: copying one is O(1), and a write copies only
// the path that it touches. Only the nodes of a tree are copied, never the records that they point to, which is why
// records must be immutable.
//
// Snapshots contain only the records. Restore rebuilds the indexes with the functions that Apply uses, such as
// indexDriver, so an index must be derivable from the records alone. A new tree must be added to newTrees and copy.
type trees struct {
	bySeq    orderedMap[uint64, *Driver]  // all drivers, in order of acceptance
	foreign  orderedMap[string, *Driver]  // drivers whose id doesn't end with Seq, by id
	waiting  orderedSet[*Driver]          // QUEUED, in launch order
	retrying orderedSet[*Driver]          // RETRYING, by due time
	active   orderedMap[string, *Driver]  // LAUNCHING, RUNNING, KILLING
	finished endedDrivers                 // terminal, without those in kept, failed and endedRuns
	kept     endedDrivers                 // terminal, with their own retention time (TimeLimits.KeepMs)
	jobs     orderedSet[jobEntry]         // neither terminal nor runs of schedules, by user and name
	reqOrder orderedMap[uint64, *request] // cached responses without an idempotency key, oldest first
	keyed    orderedMap[uint64, *request] // cached responses with an idempotency key, oldest first
	nodes    orderedMap[string, *Node]    // by id
	tokens   orderedMap[string, *Token]   // by hash

	schedules orderedMap[string, *Schedule] // by name
	endedRuns orderedMap[uint64, *Driver]   // terminal runs of schedules, without those in failed, by FinishSeq

	deadlines orderedSet[*Driver]        // drivers that have a deadline, earliest first
	quotas    orderedMap[string, *Quota] // see quotaKey

	usage   orderedSet[accountUsage] // the usage of the accounts that hold anything
	groups  orderedSet[group]        // the groups of the drivers in trees.waiting
	grouped orderedSet[*Driver]      // like waiting, but by group first, and without those that are Held

	blocked        orderedSet[*Schedule] // schedules that are Blocked, by the time of their next run
	blockedGrouped orderedSet[*Schedule] // like blocked, but by the group of their runs first

	apps      orderedMap[string, *App]      // by id
	executors orderedMap[string, *Executor] // by application and number
	live      orderedMap[string, *Executor] // not terminal, by application and number
	ended     orderedMap[string, *Executor] // terminal, by application and EndSeq

	files     orderedMap[string, File]      // see fileKey
	fileUsage orderedMap[string, fileUsage] // the totals of each user and of the cluster

	imports orderedMap[string, *fsmpb.ImportEntry] // by driver id

	webhooks orderedMap[string, *Webhook] // by queue

	failed      endedDrivers // KeptAsFailure
	failedBytes int          // the sum of their failureSize

	memos         [memoTables]memos
	outcomesBySeq orderedSet[*memo]          // those of drivers, in order of acceptance
	namedRuns     orderedMap[string, string] // driver ids; see namedRunEntry

	combinesLimits bool // follows from scalars.set; see commandset.DefaultLimitsSince

	allowances *allowances // a cache: nil until Apply needs it, and always nil in a View
}

// treeDegree is small, because after each View, Apply copies one node per level
// in every tree that it writes.
const treeDegree = 16

func newTrees() trees {
	noLocks := btree.Options{NoLocks: true, Degree: treeDegree} // State.mu protects the trees, and a View only reads its copies
	return trees{
		bySeq:    btree.NewMap[uint64, *Driver](treeDegree),
		foreign:  btree.NewMap[string, *Driver](treeDegree),
		waiting:  btree.NewBTreeGOptions(launchesBefore, noLocks),
		retrying: btree.NewBTreeGOptions(dueBefore, noLocks),
		active:   btree.NewMap[string, *Driver](treeDegree),
		finished: newEndedDrivers(),
		kept:     newEndedDrivers(),
		jobs:     btree.NewBTreeGOptions(jobEntryBefore, noLocks),
		reqOrder: btree.NewMap[uint64, *request](treeDegree),
		keyed:    btree.NewMap[uint64, *request](treeDegree),
		nodes:    btree.NewMap[string, *Node](treeDegree),
		tokens:   btree.NewMap[string, *Token](treeDegree),

		schedules: btree.NewMap[string, *Schedule](treeDegree),
		endedRuns: btree.NewMap[uint64, *Driver](treeDegree),

		deadlines: btree.NewBTreeGOptions(expiresBefore, noLocks),
		quotas:    btree.NewMap[string, *Quota](treeDegree),

		usage:   btree.NewBTreeGOptions(accountBefore, noLocks),
		groups:  btree.NewBTreeGOptions(groupBefore, noLocks),
		grouped: btree.NewBTreeGOptions(launchesBeforeByGroup, noLocks),

		blocked:        btree.NewBTreeGOptions(startsBefore, noLocks),
		blockedGrouped: btree.NewBTreeGOptions(startsBeforeByGroup, noLocks),

		files:     btree.NewMap[string, File](treeDegree),
		fileUsage: btree.NewMap[string, fileUsage](treeDegree),

		imports: btree.NewMap[string, *fsmpb.ImportEntry](treeDegree),

		webhooks: btree.NewMap[string, *Webhook](treeDegree),

		failed:        newEndedDrivers(),
		memos:         newMemos(),
		outcomesBySeq: btree.NewBTreeGOptions(acceptedBefore, noLocks),
		namedRuns:     btree.NewMap[string, string](treeDegree),

		apps:      btree.NewMap[string, *App](treeDegree),
		executors: btree.NewMap[string, *Executor](treeDegree),
		live:      btree.NewMap[string, *Executor](treeDegree),
		ended:     btree.NewMap[string, *Executor](treeDegree),
	}
}

// copy returns an O(1) copy that later writes to t don't affect. It marks the nodes of t's trees as shared, which is a
// write, so the caller needs exclusive access.
func (t *trees) copy() trees {
	return trees{
		bySeq: asMap(t.bySeq).IsoCopy(), foreign: asMap(t.foreign).IsoCopy(), waiting: asSet(t.waiting).IsoCopy(),
		retrying: asSet(t.retrying).IsoCopy(), active: asMap(t.active).IsoCopy(), finished: t.finished.copy(),
		reqOrder: asMap(t.reqOrder).IsoCopy(), keyed: asMap(t.keyed).IsoCopy(),
		nodes: asMap(t.nodes).IsoCopy(), tokens: asMap(t.tokens).IsoCopy(), webhooks: asMap(t.webhooks).IsoCopy(),
		schedules: asMap(t.schedules).IsoCopy(), endedRuns: asMap(t.endedRuns).IsoCopy(),
		blocked: asSet(t.blocked).IsoCopy(), blockedGrouped: asSet(t.blockedGrouped).IsoCopy(),
		kept: t.kept.copy(), deadlines: asSet(t.deadlines).IsoCopy(), quotas: asMap(t.quotas).IsoCopy(),
		usage: asSet(t.usage).IsoCopy(), groups: asSet(t.groups).IsoCopy(), grouped: asSet(t.grouped).IsoCopy(), jobs: asSet(t.jobs).IsoCopy(),
		files: asMap(t.files).IsoCopy(), fileUsage: asMap(t.fileUsage).IsoCopy(), imports: asMap(t.imports).IsoCopy(),
		memos: copyMemos(t.memos), namedRuns: asMap(t.namedRuns).IsoCopy(),
		outcomesBySeq: asSet(t.outcomesBySeq).IsoCopy(), failed: t.failed.copy(), failedBytes: t.failedBytes,
		apps: asMap(t.apps).IsoCopy(), executors: asMap(t.executors).IsoCopy(),
		live: asMap(t.live).IsoCopy(), ended: asMap(t.ended).IsoCopy(), combinesLimits: t.combinesLimits,
	}
}

// driver finds a driver by its id. A generated id ends with the driver's Seq, so bySeq doubles as the index by id. Only
// ids that were chosen elsewhere, such as those of imported drivers, need an entry in foreign.
func (t *trees) driver(id string) (*Driver, bool) {
	if d, found := t.bySeq.Get(trailingNumber(id)); found && d.ID == id {
		return d, true
	}
	return t.foreign.Get(id)
}

// trailingNumber returns the decimal number at the end of an id, or 0 if there is none.
func trailingNumber(id string) (n uint64) {
	start := len(id)
	for start > 0 && id[start-1] >= '0' && id[start-1] <= '9' {
		start--
	}
	if start < len(id) { // ParseUint would allocate an error for an empty string
		n, _ = strconv.ParseUint(id[start:], 10, 64)
	}
	return n
}

// launchesBefore orders the queue: higher priority first, then order of acceptance. Spark's dispatcher orders by
// millisecond instead, and loses all but one of the submissions within the same millisecond (SPARK-40902).
func launchesBefore(a, b *Driver) bool {
	if a.Priority != b.Priority {
		return a.Priority > b.Priority
	}
	return a.Seq < b.Seq
}

// dueBefore orders retrying drivers by the end of their backoff. Seq breaks ties, because a set treats items that
// compare equal as the same item.
func dueBefore(a, b *Driver) bool {
	if a.Due() != b.Due() {
		return a.Due() < b.Due()
	}
	return a.Seq < b.Seq
}

// The state holds its trees as interfaces. If it named btree's types, the compiler would instantiate all their methods
// again in every package that mentions State or View, which takes seconds for each.

// orderedMap has the methods of btree.Map that this package and its tests use.
type orderedMap[K cmp.Ordered, V any] interface {
	Len() int
	Get(K) (V, bool)
	GetAt(int) (K, V, bool)
	Min() (K, V, bool)
	Max() (K, V, bool)
	Set(K, V) (V, bool)
	Delete(K) (V, bool)
	PopMin() (K, V, bool)
	Scan(func(K, V) bool)
	Reverse(func(K, V) bool)
	Ascend(K, func(K, V) bool)
	Descend(K, func(K, V) bool)
}

// valuesWhere returns the values of m that match, in the order of their keys. Unlike during a Scan, the caller may change m
// while it goes through them.
func valuesWhere[K cmp.Ordered, V any](m orderedMap[K, V], match func(V) bool) (values []V) {
	for _, v := range m.Scan {
		if match(v) {
			values = append(values, v)
		}
	}
	return values
}

// orderedSet has the methods of btree.BTreeG that this package and its tests use.
type orderedSet[T any] interface {
	Len() int
	Get(T) (T, bool)
	Min() (T, bool)
	Max() (T, bool)
	Set(T) (T, bool)
	Load(T) (T, bool)
	Delete(T) (T, bool)
	Scan(func(T) bool)
	Ascend(T, func(T) bool)
	Descend(T, func(T) bool)
}

// asMap and asSet give access to the methods that return btree's own types. A watcher is not told of writes to their result.
func asMap[K cmp.Ordered, V any](m orderedMap[K, V]) *btree.Map[K, V] {
	if watched, ok := m.(*watchedMap[K, V]); ok {
		m = watched.orderedMap
	}
	return m.(*btree.Map[K, V])
}

func asSet[T any](s orderedSet[T]) *btree.BTreeG[T] {
	if watched, ok := s.(*watchedSet[T]); ok {
		s = watched.orderedSet
	}
	return s.(*btree.BTreeG[T])
}

// watchedSet is an orderedSet that calls onWrite before each write. That lets the allowances find out which of their
// counts are stale, without the writers having to know about them.
type watchedSet[T any] struct {
	orderedSet[T]
	onWrite func(T)
}

// watchSet returns s with onWrite as its only watcher.
func watchSet[T any](s orderedSet[T], onWrite func(T)) orderedSet[T] {
	return &watchedSet[T]{asSet(s), onWrite}
}

func (s *watchedSet[T]) Set(x T) (T, bool)    { s.onWrite(x); return s.orderedSet.Set(x) }
func (s *watchedSet[T]) Load(x T) (T, bool)   { s.onWrite(x); return s.orderedSet.Load(x) }
func (s *watchedSet[T]) Delete(x T) (T, bool) { s.onWrite(x); return s.orderedSet.Delete(x) }

// watchedMap is an orderedMap that calls onWrite before each write, like watchedSet.
type watchedMap[K cmp.Ordered, V any] struct {
	orderedMap[K, V]
	onWrite func()
}

// watchMap returns m with onWrite as its only watcher.
func watchMap[K cmp.Ordered, V any](m orderedMap[K, V], onWrite func()) orderedMap[K, V] {
	return &watchedMap[K, V]{asMap(m), onWrite}
}

func (m *watchedMap[K, V]) Set(k K, v V) (V, bool) { m.onWrite(); return m.orderedMap.Set(k, v) }
func (m *watchedMap[K, V]) Delete(k K) (V, bool)   { m.onWrite(); return m.orderedMap.Delete(k) }
func (m *watchedMap[K, V]) PopMin() (K, V, bool)   { m.onWrite(); return m.orderedMap.PopMin() }
