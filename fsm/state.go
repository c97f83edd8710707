package fsm

import (
	"cmp"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// Policy is the part of the configuration that Apply needs. It is replicated,
// because nodes with different policies would end up with different states.
type Policy = fsmpb.Policy

// Node is a member and the addresses at which others reach it.
type Node = fsmpb.Node

// Certificate describes a certificate that a node uses, and when it expires.
type Certificate = fsmpb.Certificate

// Framework is our registration with Mesos.
type Framework struct {
	State   FrameworkState
	ID      string // committed before Mesos hears of it
	Master  string
	Message string
	SinceMs int64
	// Restored means that the state came from an archive: Mesos may run tasks of
	// this framework that were launched after the archive was made.
	Restored bool `json:",omitempty"`
	// Former is the cluster's previous framework, which must be removed from Mesos.
	// The next subscription clears it.
	Former string `json:",omitempty"`
	// Retired means that the cluster leaves the framework to another dispatcher or cluster. It stays away from Mesos, and
	// its drivers, schedules and applications don't change.
	Retired bool      `json:",omitempty"`
	Owner   Ownership `json:",omitzero"`
}

// DefaultPolicy returns Spark's defaults.
func DefaultPolicy() *Policy {
	return &Policy{MaxDrivers: 200, RetainedDrivers: 200, RetryWaitMaxS: 60, DedupWindow: 65536}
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

// Counts is the number of drivers by state.
type Counts struct{ Waiting, Active, Retrying, Finished int }

// Limited returns the number of drivers that the policy limits.
func (c Counts) Limited(p *Policy) int {
	if p.MaxDriversCountsLaunched {
		return c.Active
	}
	return c.Waiting
}

// Counts returns the current counts.
func (s *State) Counts() Counts {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.counts()
}

func (t *trees) counts() Counts {
	return Counts{t.waiting.Len(), t.active.Len(), t.retrying.Len(), t.finished.Len() + t.kept.Len() + t.endedRuns.Len()}
}

// Feed returns the stream of changes.
func (s *State) Feed() *Feed { return s.feed }
