package fsm

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// State is the replicated state. Apply and Restore must be called from one
// goroutine, in log order. Everything else may be called from any goroutine.
type State struct {
	mu         sync.RWMutex
	records    trees
	requests   map[RequestID]*request // the requests in reqOrder and keyed, by id; only Apply uses it
	origins    map[RequestID]uint64   // the Seq of the driver that a request created; only Apply uses it
	interner   interner
	changes    []Change      // reused for the changes of each entry
	command    fsmpb.Command // reused for each entry
	scalars    scalars
	feed       *Feed
	retirement chan struct{} // closed and replaced when Framework.Retired changes
}

// scalars is the rest of the state. It is small and copied as a whole.
type scalars struct {
	index      uint64 // of the last entry applied
	timeMs     int64  // the latest timestamp seen
	clockMs    int64  // log time; see ClockMs
	set        uint32 // the highest command set of any entry; 0 while that is below 7
	nextSeq    uint64
	nextFinish uint64
	nextReq    uint64
	nextChange uint64
	nextAppSeq uint64
	policy     *Policy // never changed in place
	framework  Framework
	journal    []*ClusterEvent // latest last; never changed in place
	claims     []*Claim        // never changed in place
	// importWhole means that the importer has named all drivers that it left out.
	importWhole bool
	// fromArchive is only set in what PrepareRestore returns.
	fromArchive bool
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

func freshScalars() scalars {
	return scalars{
		nextSeq: 1, nextFinish: 1, nextReq: 1, nextChange: 1, nextAppSeq: 1,
		policy:    DefaultPolicy(),
		framework: Framework{State: FrameworkNew},
	}
}

// Apply applies a log entry and returns the encoded result. It never fails: what
// can't be done is refused, in the same way on every node.
func (s *State) Apply(index uint64, data []byte) []byte { return s.apply(index, data, nil) }

// observer is the last argument of ApplyObserved.
type observer = func(e *Executor, result []byte) error

// ApplyObserved is like Apply, but calls observe once when an executor or a task is launched, and once when it ends,
// with the result in its final status, if any. An error for the launch of a fine-grained task refuses that launch;
// other errors are ignored. If the application's options say so, it is also called once when the task runs.
// observe must be deterministic, and must not use the State.
func (s *State) ApplyObserved(index uint64, data []byte, observe func(e *Executor, result []byte) error) []byte {
	return s.apply(index, data, observe)
}

func (s *State) apply(index uint64, data []byte, o observer) []byte {
	s.mu.Lock()
	t := &txn{State: s, index: index, changes: s.changes[:0], observer: o}
	retired := s.scalars.framework.Retired
	r := t.run(data)
	s.announceRetirement(retired)
	s.scalars.index = index
	s.feed.publish(t.changes) // under the lock, so that no View is ahead of the feed
	clear(t.changes)
	s.changes = t.changes
	s.mu.Unlock()
	r.Index = index
	out, err := proto.Marshal(r)
	if err != nil { // only possible with invalid UTF-8, which decoding has already refused
		out, _ = proto.Marshal(&fsmpb.Result{Code: uint32(CodeMalformed), Index: index})
	}
	return out
}

// txn holds the context for applying a single entry.
type txn struct {
	*State
	index   uint64
	timeMs  int64
	clockMs int64  // 0 if an earlier release wrote the entry
	set     uint32 // command set in use; 0 if it predates commandset.SetSince
	origin  Origin // for the record that this entry creates; zero before commandset.OriginsSince
	changes []Change
	evict   bool // the request windows may be over their limit

	observer observer
	result   []byte // of the status that is being recorded
}

// logMs returns the log time of this entry or, if it has none, its timestamp.
func (t *txn) logMs() int64 { return cmp.Or(t.clockMs, t.timeMs) }

// emit numbers a change, which the feed gets when the entry has been applied.
func (t *txn) emit(c Change) {
	c.Number, c.Index, c.TimeMs = t.scalars.nextChange, t.index, t.timeMs
	t.scalars.nextChange++
	t.changes = append(t.changes, c)
}

// observe calls the entry's observer, if it has one.
func (t *txn) observe(e *Executor) error {
	if t.observer == nil {
		return nil
	}
	return t.observer(e, t.result)
}

// decoding drops unknown fields. Kept as raw bytes, they would be state of
// unbounded size that nothing here can read.
var decoding = proto.UnmarshalOptions{DiscardUnknown: true}

func (t *txn) run(data []byte) *fsmpb.Result {
	if len(data) > maxCommand {
		return refuse(CodeMalformed, "log entry of %d bytes is longer than %d", len(data), maxCommand)
	}
	c := &t.command
	defer c.Reset()
	if decoding.Unmarshal(data, c) != nil {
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
	if r := t.repeated(c); r != nil {
		return r
	}
	body, ok := row.body(c.Body)
	if !ok {
		return refuse(CodeMalformed, "%s cannot be decoded", row.name)
	}
	t.timeMs = c.TimeMs
	t.scalars.timeMs = max(t.scalars.timeMs, c.TimeMs)
	t.clockMs, t.set = c.ClockMs, c.CommandSet
	if t.set >= commandset.OriginsSince {
		t.origin = Origin{RequestID: RequestID(c.RequestId), Fingerprint: c.Fingerprint}
	}
	if t.set >= commandset.ScheduleRunsSince {
		t.scalars.set = max(t.scalars.set, t.set)
	}
	t.scalars.clockMs = max(t.scalars.clockMs, c.ClockMs)
	if t.scalars.framework.Retired && !worksWhenRetired[Number(c.Number)] {
		return refuse(CodeNotReady, "%s", cmp.Or(t.scalars.framework.Message, RetiredReason))
	}
	r := row.apply(t, body)
	t.startBlocked()
	t.forgetExcess()
	t.remember(c, r)
	t.keepAnswer(c.Answer, r)
	t.forgetMemos()
	if t.evict {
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

// Framework returns our current registration.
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

// View is the state at one index. Taking it is O(1), and it never changes.
type View struct {
	records trees
	scalars scalars

	countBacklog sync.Once
	backlog      Backlog
}

// View returns the current state.
func (s *State) View() *View {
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

// Framework returns our registration with Mesos.
func (v *View) Framework() Framework { return v.scalars.framework }

// NextChange returns the number of the first change after this view.
func (v *View) NextChange() uint64 { return v.scalars.nextChange }

// Counts returns the number of drivers by state.
func (v *View) Counts() Counts { return v.records.counts() }

// Len returns the number of known drivers.
func (v *View) Len() int { return v.records.bySeq.Len() }

// Driver returns the driver with this id.
func (v *View) Driver(id string) (*Driver, bool) { return v.records.driver(id) }

// Waiting visits the queued drivers in launch order until visit returns false.
func (v *View) Waiting(visit func(*Driver) bool) { v.records.waiting.Scan(visit) }

// Retrying visits the drivers between two attempts, by due time.
func (v *View) Retrying(visit func(*Driver) bool) { v.records.retrying.Scan(visit) }

// Active visits the drivers that may be running in Mesos, by id.
func (v *View) Active(visit func(*Driver) bool) {
	v.records.active.Scan(func(_ string, d *Driver) bool { return visit(d) })
}

// Finished visits the terminal drivers, latest first.
func (v *View) Finished(visit func(*Driver) bool) {
	all := []btree.MapIter[uint64, *Driver]{asMap(v.records.finished).Iter(), asMap(v.records.kept).Iter(), asMap(v.records.endedRuns).Iter()}
	all = slices.DeleteFunc(all, func(i btree.MapIter[uint64, *Driver]) bool { return !i.Last() })
	for i := range all {
		all[i].Last()
	}
	for len(all) > 0 {
		latest := 0
		for i := range all {
			if all[i].Key() > all[latest].Key() {
				latest = i
			}
		}
		if !visit(all[latest].Value()) {
			return
		}
		if !all[latest].Prev() {
			all = slices.Delete(all, latest, latest+1)
		}
	}
}

// LastFinishSeq returns the FinishSeq of the driver that finished last, even if it has been deleted, or 0 if none has
// finished. The numbers are consecutive, so a gap means that drivers have been deleted.
func (v *View) LastFinishSeq() uint64 { return v.scalars.nextFinish - 1 }

// Retained returns how many of the finished drivers count for Policy.RetainedDrivers. The others are
// kept by a schedule, or have their own retention time.
func (v *View) Retained() int { return v.records.finished.Len() }

// After visits drivers in order of acceptance, starting after seq. 0 starts with
// the first.
func (v *View) After(seq uint64, visit func(*Driver) bool) {
	if seq == math.MaxUint64 {
		return
	}
	v.records.bySeq.Ascend(seq+1, func(_ uint64, d *Driver) bool { return visit(d) })
}

// Before visits drivers in reverse order of acceptance, starting before seq. 0
// starts with the latest.
func (v *View) Before(seq uint64, visit func(*Driver) bool) {
	step := func(_ uint64, d *Driver) bool { return visit(d) }
	switch seq {
	case 0:
		v.records.bySeq.Reverse(step)
	case 1:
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

// Limited returns the number of drivers that the policy limits.
func (c Counts) Limited(p *Policy) int {
	if p.MaxDriversCountsLaunched {
		return c.Active
	}
	return c.Waiting
}

func (t *trees) counts() Counts {
	return Counts{t.waiting.Len(), t.active.Len(), t.retrying.Len(), t.finished.Len() + t.kept.Len() + t.endedRuns.Len()}
}

// Policy is the part of the configuration that Apply needs. It is replicated,
// because nodes with different policies would end up with different states.
type Policy = fsmpb.Policy

// DefaultPolicy returns Spark's defaults.
func DefaultPolicy() *Policy {
	return &Policy{MaxDrivers: 200, RetainedDrivers: 200, RetryWaitMaxS: 60, DedupWindow: 65536}
}

func applySetPolicy(t *txn, c *fsmpb.Policy) *fsmpb.Result {
	if t.set < commandset.ScheduleRunsSince {
		c.QueuePriorities = nil
	}
	if proto.Equal(c, t.scalars.policy) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	if why := invalidPolicy(c); why != "" {
		return refuse(CodeMalformed, "%s", why)
	}
	t.scalars.policy = c
	t.forgetFinished(min(t.records.finished.Len()-int(c.RetainedDrivers), forgetAtOnce))
	t.evict = true
	t.emit(Change{Kind: ChangePolicy, Event: "set"})
	return ok()
}

// retryStates are the task states allowed in policy.retry_on: those that end a
// task without success.
const retryStates uint32 = 1<<TaskFailed | 1<<TaskKilled | 1<<TaskLost | 1<<TaskError | 1<<TaskDropped |
	1<<TaskUnreachable | 1<<TaskGone | 1<<TaskGoneByOperator | 1<<TaskUnknown

// invalidPolicy returns what is wrong with a policy, or "" if it is valid.
func invalidPolicy(p *Policy) string {
	switch {
	case p.DedupWindow < 1:
		return "policy without a dedup window"
	case p.MaxDrivers < 0, p.RetainedDrivers < 0, p.RetryWaitMaxS < 0, p.MaxRetries < 0, p.BackoffResetMs < 0:
		return "policy holds a negative limit"
	case slices.ContainsFunc(p.QueuePriorities, func(q *fsmpb.QueuePriority) bool { return !finite(q.Priority) }):
		return "policy holds a priority that is not a finite number"
	case p.RetryOn&^retryStates != 0:
		return "policy retries on a task state that is no failure"
	}
	return ""
}

// Node is a member and the addresses at which others reach it.
type Node = fsmpb.Node

// Certificate describes a certificate that a node uses, and when it expires.
type Certificate = fsmpb.Certificate

func applyUpsertNode(t *txn, c *fsmpb.UpsertNode) *fsmpb.Result {
	if c.Node.GetId() == "" {
		return refuse(CodeMalformed, "node without an id")
	}
	if t.set < BootstrapSince {
		c.Node.PluginSha256 = nil
	}
	if t.set < commandset.NodeStorageSince {
		c.Node.Storage = nil
	}
	if t.set < commandset.UnusableFilesSince {
		c.Node.Warnings = nil
	}
	if old, found := t.records.nodes.Get(c.Node.Id); found && proto.Equal(old, c.Node) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	t.records.nodes.Set(c.Node.Id, c.Node)
	t.emit(Change{Kind: ChangeNode, ID: c.Node.Id, Event: "upsert"})
	return ok()
}

func applyRemoveNode(t *txn, c *fsmpb.RemoveNode) *fsmpb.Result {
	if _, found := t.records.nodes.Delete(c.Id); !found {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	t.emit(Change{Kind: ChangeNode, ID: c.Id, Event: "remove"})
	return ok()
}
