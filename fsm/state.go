package fsm

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file has the State, which applies log entries, and the View, which reads the state at one index.
//
// The code that runs under Apply relies on four invariants.
//
// Determinism. The result of an entry, and the state after it, depend only on the entry and the state before it. Time
// comes from the entry (txn.timeMs, txn.clockMs), and configuration from the replicated Policy. Go maps may be looked
// up, but whatever is iterated over is a B-tree or a slice, whose order is the same on every node.
//
// Immutability. A record that has been stored is never modified, because Views and the Feed share it with goroutines
// that hold no lock. To change a record, copy it (next := *d), replace any slice or message in the copy that must
// change, and store the copy. A pointer to a record is therefore stale after any call that may store a new version.
//
// Gates. A log is applied by nodes of different releases during an upgrade, and replayed by later releases afterward.
// So the effect of a released command never changes for an existing entry: new behavior is guarded by a comparison of
// txn.set, the command set stamped on the entry, with a constant of package commandset. The old branch of a gate is not
// dead code. Messages and limits are gated too, because they end up in results and snapshots.
//
// No rollback. A txn writes directly to the state. A handler must make all checks that can refuse its command before it
// stores any effect of that command.

// State is the replicated state. Apply and Restore must be called from one goroutine, in log order. Everything else may
// be called from any goroutine.
type State struct {
	// mu protects all fields but feed, which has its own lock. Apply holds mu for a whole entry, so readers never see
	// an entry half applied.
	mu         sync.RWMutex
	records    trees
	requests   map[RequestID]*request // indexes records.reqOrder and records.keyed by id; not part of a View
	origins    map[RequestID]uint64   // the Seq of the driver that a request created, or originOfApp; not part of a View
	interner   interner
	changes    []Change      // buffer for txn.changes, reused by every entry
	command    fsmpb.Command // buffer for the decoded entry, reused by every entry
	scalars    scalars
	feed       *Feed
	retirement chan struct{} // closed and replaced when Framework.Retired changes
}

// scalars is the part of the state that is not kept in trees. A View copies it by value, so whatever its pointers and
// slices refer to must be replaced rather than modified.
type scalars struct {
	index      uint64          // the index of the last entry applied
	timeMs     int64           // the latest wall-clock timestamp of any entry
	clockMs    int64           // the latest log time; see State.ClockMs
	set        uint32          // the highest command set of any entry; 0 while that is below 7
	nextSeq    uint64          // Driver.Seq of the next driver to be accepted
	nextFinish uint64          // Driver.FinishSeq of the next driver to end
	nextReq    uint64          // request.seq of the next cached response
	nextChange uint64          // Change.Number of the next change
	nextAppSeq uint64          // App.Seq of the next application
	policy     *Policy         // never nil
	framework  Framework       // the dispatcher's own; each App has another
	journal    []*ClusterEvent // oldest first
	claims     []*Claim        // in order of precedence
	pause      *Pause          // nil unless the cluster is paused
	forgotten  Forgotten       // zero before commandset.HistorySince
	// counted is the time that the daily totals of usage cover, or nil before they begin.
	counted *fsmpb.CountedTime
	// agentExclusions are in the order in which they were added.
	agentExclusions AgentExclusions
	// importWhole means that the importer has listed every driver that it left out; see View.ImportRecord.
	importWhole bool
	// fromArchive is set only in the View that PrepareRestoreAt returns. It makes Restore call continueFrom.
	fromArchive bool
	// keepsPresent may be set along with fromArchive. It makes Restore call keepFrom.
	keepsPresent bool
}

// New returns an empty state.
func New() *State {
	return &State{
		records:    newTrees(),
		requests:   make(map[RequestID]*request),
		origins:    make(map[RequestID]uint64),
		interner:   make(interner),
		scalars:    freshScalars(),
		feed:       newFeed(),
		retirement: make(chan struct{}),
	}
}

// freshScalars returns the scalars of an empty state. Counters start at 1, so that 0 can mean "none".
func freshScalars() scalars {
	return scalars{
		nextSeq: 1, nextFinish: 1, nextReq: 1, nextChange: 1, nextAppSeq: 1,
		policy:    DefaultPolicy(),
		framework: Framework{State: FrameworkNew},
	}
}

// Apply applies a log entry and returns the encoded result. It never fails: a command that cannot be executed is
// refused, in the same way on every node.
func (s *State) Apply(index uint64, data []byte) []byte { return s.apply(index, data, nil) }

// observer is the callback of ApplyObserved.
type observer = func(e *Executor, result []byte) error

// ApplyObserved is like Apply, but calls observe once when an executor or a task is launched, and once when it ends,
// with the result in its final status, if any. An error for the launch of a fine-grained task refuses that launch;
// other errors are ignored. If the application's options say so, it is also called once when the task runs.
// observe must be deterministic, and must not use the State.
func (s *State) ApplyObserved(index uint64, data []byte, observe func(e *Executor, result []byte) error) []byte {
	return s.apply(index, data, observe)
}

// apply implements Apply and ApplyObserved. o may be nil.
func (s *State) apply(index uint64, data []byte, o observer) []byte {
	s.mu.Lock()
	t := &txn{State: s, index: index, changes: s.changes[:0], observer: o}
	wasRetired := s.scalars.framework.Retired
	r := t.run(data)
	s.notifyRetirement(wasRetired)
	s.scalars.index = index
	// Publish under the lock, so that a reader who takes a View finds all of its changes in the feed.
	s.feed.publish(t.changes)
	clear(t.changes) // so that the buffer doesn't keep old records alive
	s.changes = t.changes
	s.mu.Unlock()
	r.Index = index
	out, err := proto.Marshal(r)
	if err != nil { // only possible with invalid UTF-8, which decoding has already refused
		out, _ = proto.Marshal(&fsmpb.Result{Code: uint32(CodeMalformed), Index: index})
	}
	return out
}

// txn holds the context for applying a single entry. The handlers of commands and the hooks of lifecycles reach the
// state through it, with State.mu held. Restores also use a txn, without an entry, to store records in a State that is
// not shared yet.
type txn struct {
	*State
	index        uint64
	timeMs       int64    // the proposer's wall-clock time, which may be wrong or go backward
	clockMs      int64    // the leader's log time; 0 if the entry predates commandset.ClockSince
	set          uint32   // the command set that gates compare with; 0 if the entry predates commandset.SetSince
	origin       Origin   // for the record that this entry creates; zero before commandset.OriginsSince
	changes      []Change // emitted so far
	checkWindows bool     // the request windows may be over their limit; see forgetRequests
	observer     observer // may be nil
}

// logMs returns the log time of this entry or, if the entry has none, its wall-clock timestamp.
func (t *txn) logMs() int64 { return cmp.Or(t.clockMs, t.timeMs) }

// emit numbers a change and queues it for the feed, which gets it once the whole entry has been applied. The counter is
// part of the replicated state, so making a released command emit one more change needs a gate.
func (t *txn) emit(c Change) {
	c.Number, c.Index, c.TimeMs = t.scalars.nextChange, t.index, t.timeMs
	if j := t.records.jobOfChange(&c); j != nil {
		c.Queue, c.Owner = j.queueAndOwner()
	}
	t.scalars.nextChange++
	t.changes = append(t.changes, c)
}

// observe calls the entry's observer, if it has one. result is the task's result, if a status has brought one.
func (t *txn) observe(e *Executor, result []byte) error {
	if t.observer == nil {
		return nil
	}
	return t.observer(e, result)
}

// unmarshalOptions drops unknown fields. Kept as raw bytes, they would be state of unbounded size that nothing here can read.
var unmarshalOptions = proto.UnmarshalOptions{DiscardUnknown: true}

// run decodes and validates an entry, executes its command unless it repeats an earlier request, and returns the result.
func (t *txn) run(data []byte) *fsmpb.Result {
	if len(data) > maxCommand {
		return refuse(CodeMalformed, "log entry of %d bytes is longer than %d", len(data), maxCommand)
	}
	c := &t.command
	defer c.Reset()
	if unmarshalOptions.Unmarshal(data, c) != nil {
		return refuse(CodeMalformed, "log entry is not a command")
	}
	row, known := commands[Number(c.Number)]
	if !known {
		return refuse(CodeUnknownCommand, "command %d is not known to this version", c.Number)
	}
	if len(c.RequestId) != len(RequestID{}) || RequestID(c.RequestId) == (RequestID{}) {
		return refuse(CodeMalformed, "%s without a request id of %d bytes", row.name, len(RequestID{}))
	}
	if c.TimeMs == 0 || !validTime(c.TimeMs) || !validTime(c.ClockMs) {
		return refuse(CodeMalformed, "%s stamped with a time out of range", row.name)
	}
	// A repeated request must have no effect, so this check precedes even the update of the clocks.
	if r := t.cachedResponse(c); r != nil {
		return r
	}
	body, decoded := row.decode(c.Body)
	if !decoded {
		return refuse(CodeMalformed, "%s cannot be decoded", row.name)
	}
	t.timeMs = c.TimeMs
	t.scalars.timeMs = max(t.scalars.timeMs, c.TimeMs)
	t.clockMs, t.set = c.ClockMs, c.CommandSet
	if t.set >= commandset.OriginsSince {
		t.origin = Origin{RequestID: RequestID(c.RequestId), Fingerprint: c.Fingerprint}
	}
	if t.set >= commandset.ScheduleRunsSince {
		if t.set >= commandset.HistorySince {
			t.scalars.forgotten = t.records.forgotten(&t.scalars) // takes over from the earlier command sets
		}
		t.scalars.set = max(t.scalars.set, t.set)
		t.records.followCommandSet(t.scalars.set)
	}
	t.scalars.clockMs = max(t.scalars.clockMs, c.ClockMs)
	if t.scalars.framework.Retired && !allowedWhenRetired[Number(c.Number)] {
		return refuse(CodeNotReady, "%s", cmp.Or(t.scalars.framework.Message, fsmpb.RetiredReason))
	}
	t.beginCounting()
	r := row.apply(t, body)
	// Apply has no timers and no background work. So deferred work follows each command, even a refused one, and is
	// done in portions (see maxRecordsPerEntry).
	t.startBlockedRuns()
	t.forgetExcessDrivers()
	t.forgetFailures()
	t.cacheResponse(c, r)
	t.keepAnswer(c.Answer, r)
	t.forgetMemos()
	if t.checkWindows {
		t.forgetRequests()
	}
	return r
}

// Driver returns the driver with this id, without the cost of a View.
func (s *State) Driver(id string) (*Driver, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.driver(id)
}

// Framework returns the dispatcher's current registration with Mesos.
func (s *State) Framework() Framework {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.framework
}

// Node returns the member with this id.
func (s *State) Node(id string) (*Node, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.nodes.Get(id)
}

// Policy returns the replicated policy, which must not be modified.
func (s *State) Policy() *Policy {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.policy
}

// ClockMs returns the log time of the latest entry, in milliseconds. Log time
// starts as wall-clock time and is advanced only by leaders, so that a wrong or
// adjusted clock doesn't affect it afterwards. 0 means that no entry has one yet.
func (s *State) ClockMs() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.clockMs
}

// Index returns the index of the last entry applied or restored.
func (s *State) Index() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.index
}

// CommandSet returns the highest command set of any entry so far, which determines the format of snapshots. It is
// 0 while that is below 7.
func (s *State) CommandSet() uint32 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.set
}

// Counts returns the current counts.
func (s *State) Counts() Counts {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.counts()
}

// Feed returns the stream of changes.
func (s *State) Feed() *Feed { return s.feed }

// View is the state at one index. Taking it is O(1), and it never changes, so any number of goroutines may read it. The
// records that it returns are shared with the State and must not be modified.
type View struct {
	records trees
	scalars scalars
	reader  *reader // nil unless the view hides something; see SeenBy

	backlogOnce sync.Once
	backlog     Backlog // computed by the first call of Backlog
}

// View returns the current state.
func (s *State) View() *View {
	// A read lock is not enough: copying a tree writes to the original, to mark its nodes as shared.
	s.mu.Lock()
	defer s.mu.Unlock()
	return &View{records: s.records.copy(), scalars: s.scalars}
}

// Index returns the index of the last entry in this view.
func (v *View) Index() uint64 { return v.scalars.index }

// TimeMs returns the time of the latest command, in Unix milliseconds.
func (v *View) TimeMs() int64 { return v.scalars.timeMs }

// Policy returns the policy, which must not be modified.
func (v *View) Policy() *Policy { return v.scalars.policy }

// Framework returns the dispatcher's registration with Mesos.
func (v *View) Framework() Framework { return v.scalars.framework }

// NextChange returns the number of the first change after this view.
func (v *View) NextChange() uint64 { return v.scalars.nextChange }

// Counts returns the number of drivers by state.
func (v *View) Counts() Counts { return v.records.counts() }

// Len returns the number of known drivers.
func (v *View) Len() int { return v.records.bySeq.Len() }

// Driver returns the driver with this id.
func (v *View) Driver(id string) (*Driver, bool) {
	d, found := v.records.driver(id)
	return ifShown(v, d, found)
}

// Waiting visits the queued drivers in launch order until visit returns false.
func (v *View) Waiting(visit func(*Driver) bool) { v.records.waiting.Scan(onlyShown(v, visit)) }

// Retrying visits the drivers between two attempts, by due time.
func (v *View) Retrying(visit func(*Driver) bool) { v.records.retrying.Scan(onlyShown(v, visit)) }

// Active visits the drivers that may be running in Mesos, by id.
func (v *View) Active(visit func(*Driver) bool) {
	visit = onlyShown(v, visit)
	v.records.active.Scan(func(_ string, d *Driver) bool { return visit(d) })
}

// Finished visits the terminal drivers, latest first.
func (v *View) Finished(visit func(*Driver) bool) {
	visit = onlyShown(v, visit)
	// Terminal drivers are in four trees, each keyed by FinishSeq. Merge them from their ends.
	iters := []btree.MapIter[uint64, *Driver]{
		asMap(v.records.finished.all).Iter(), asMap(v.records.kept.all).Iter(), asMap(v.records.endedRuns).Iter(),
		asMap(v.records.failed.all).Iter(),
	}
	// Drop the empty trees. DeleteFunc passes copies of the iterators, so the loop below must position the originals.
	iters = slices.DeleteFunc(iters, func(i btree.MapIter[uint64, *Driver]) bool { return !i.Last() })
	for i := range iters {
		iters[i].Last()
	}
	for len(iters) > 0 {
		latest := 0
		for i := range iters {
			if iters[i].Key() > iters[latest].Key() {
				latest = i
			}
		}
		if !visit(iters[latest].Value()) {
			return
		}
		if !iters[latest].Prev() {
			iters = slices.Delete(iters, latest, latest+1)
		}
	}
}

// LastFinishSeq returns the FinishSeq of the driver that finished last, even if it has been deleted, or 0 if none has
// finished. The numbers are consecutive, so a gap means that drivers have been deleted.
func (v *View) LastFinishSeq() uint64 { return v.scalars.nextFinish - 1 }

// Retained returns how many of the finished drivers count for Policy.RetainedDrivers. The others are
// kept by a schedule or as failures, or have their own retention time.
func (v *View) Retained() int { return v.records.finished.len() }

// After visits drivers in order of acceptance, starting after seq. 0 starts with
// the first.
func (v *View) After(seq uint64, visit func(*Driver) bool) {
	visit = onlyShown(v, visit)
	if seq == math.MaxUint64 {
		return
	}
	v.records.bySeq.Ascend(seq+1, func(_ uint64, d *Driver) bool { return visit(d) })
}

// Before visits drivers in reverse order of acceptance, starting before seq. 0
// starts with the latest.
func (v *View) Before(seq uint64, visit func(*Driver) bool) {
	visit = onlyShown(v, visit)
	step := func(_ uint64, d *Driver) bool { return visit(d) }
	switch seq {
	case 0:
		v.records.bySeq.Reverse(step)
	case 1: // no driver precedes the first
	default:
		v.records.bySeq.Descend(seq-1, step)
	}
}

// Nodes visits the members by id.
func (v *View) Nodes(visit func(*Node) bool) {
	v.records.nodes.Scan(func(_ string, n *Node) bool { return visit(n) })
}

// Counts is the number of drivers by state.
type Counts struct{ Waiting, Active, Retrying, Finished int }

// Limited returns the number of drivers that count against p.MaxDrivers.
func (c Counts) Limited(p *Policy) int {
	if p.MaxDriversCountsLaunched {
		return c.Active
	}
	return c.Waiting
}

func (t *trees) counts() Counts {
	return Counts{t.waiting.Len(), t.active.Len(), t.retrying.Len(), t.finished.len() + t.kept.len() + t.failed.len() + t.endedRuns.Len()}
}
