// Package feed keeps the commands that a node has applied recently, and hands them to watchers. Publishing never waits
// for a watcher, and wakes only those whose topics match. A watcher sees every matching entry once and in order, or
// else gets ErrTooFarBehind.
package feed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"
)

// ErrTooFarBehind means that the feed no longer has all commands after a watcher's index. It is exported as
// raftstore.ErrTooFarBehind.
var ErrTooFarBehind = errors.New("raftstore: the watcher is too far behind")

// ErrTopicsUnknown ends the watches of topics at a command whose topics are not known, because skipping it could drop events.
// It is also an ErrTooFarBehind, because the remedy is the same.
var ErrTopicsUnknown = fmt.Errorf("raftstore: WatchTopics has panicked for a command%.0w", ErrTooFarBehind)

// The limits of a feed, beyond which it evicts its oldest entries. It keeps its latest entry even if that alone exceeds
// them.
const (
	MaxCommands = 10_000
	MaxBytes    = 16 << 20
)

// Entry holds the commands that one log entry has executed. Watchers share it, so it must not be changed once it is
// published.
type Entry struct {
	Index    uint64
	Commands []Command
}

// Command is an executed command with its result. Both are kept encoded, so that each watcher decodes a copy that
// shares nothing with the state.
type Command struct {
	*CommandMeta
	Data, Result []byte
}

// CommandMeta is the metadata of a Command. The commands of a batch usually have the same, and then share one value.
type CommandMeta struct {
	SchemaID, Kind string // set for a command from a batch; otherwise, Data is a whole JSON entry
	ResultTypeHash string // identifies the type of Result
	LogTime        time.Time
	WallTime       time.Time
	Err            error    // nil unless the command failed, or its result was lost
	Topics         []string // those of the command and of its result
	TopicsUnknown  bool     // WatchTopics has panicked, so the command may have any topic
}

// MatchesTopics reports whether c has one of the topics. Every command matches an empty list.
func (c Command) MatchesTopics(topics []string) bool {
	return len(topics) == 0 || c.TopicsUnknown || slices.ContainsFunc(c.Topics, func(t string) bool { return slices.Contains(topics, t) })
}

// size returns the number of bytes that e counts toward MaxBytes.
func (e Entry) size() (n int) {
	for _, c := range e.Commands {
		n += len(c.Data) + len(c.Result)
		for _, t := range c.Topics {
			n += len(t)
		}
		if c.Err != nil {
			n += len(c.Err.Error())
		}
	}
	return n
}

// Feed holds the latest entries, and the watchers that wait for the next. It is safe for concurrent use. The zero value
// is empty, and starts at the beginning of the log.
//
// The methods for the state machine take raft's indexes. All indexes in the fields, and those that watchers see, are
// external ones, which include the offset. A watcher can continue after any index from floor to head.
type Feed struct {
	mu              sync.Mutex                    // protects all fields
	offset          uint64                        // see SetHead
	head            uint64                        // the index that the state has reached
	publishedIndex  uint64                        // all commands up to this index have been published
	floor           uint64                        // entries has all commands after this index
	entries         []Entry                       // in the order of their indexes
	commands, bytes int                           // the totals of entries
	waiting         map[subject]map[*watcher]bool // each watcher is listed under all its subjects
	latest          *watcher                      // the one that was registered last, until it is done
}

// subject is what a watcher waits for: one topic, or all commands.
type subject struct {
	topic string
	all   bool
}

// watcher is a wait for the next matching entry. When an entry has woken many callers of Next, they come back for the same thing
// one after another, and then share a watcher.
type watcher struct {
	after    uint64
	subjects []subject
	callers  int           // the calls of Next that wait for it; 0 unless it is in Feed.waiting
	done     chan struct{} // closed when entry is set
	entry    Entry         // zero if the feed lacks entries that the watcher needs
}

// waitsFor reports whether w, which may be nil, waits for the same as a call of Next with these arguments.
func (w *watcher) waitsFor(after uint64, topics []string) bool {
	if w == nil || w.after != after {
		return false
	}
	if len(topics) == 0 {
		return w.subjects[0].all
	}
	return slices.EqualFunc(w.subjects, topics, func(s subject, topic string) bool { return s == subject{topic: topic} })
}

// Publish appends e, evicts the entries beyond the limits, and hands e to the watchers that wait for it. Entries must
// be published in the order of the log.
func (f *Feed) Publish(e Entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e.Index += f.offset
	f.head, f.publishedIndex = e.Index, e.Index
	f.entries = append(f.entries, e)
	f.commands += len(e.Commands)
	f.bytes += e.size()
	for len(f.entries) > 1 && (f.commands > MaxCommands || f.bytes > MaxBytes) {
		oldest := f.entries[0]
		f.entries[0] = Entry{}
		f.entries = f.entries[1:]
		f.floor = oldest.Index
		f.commands -= len(oldest.Commands)
		f.bytes -= oldest.size()
	}
	f.deliverLocked(subject{all: true}, e)
	for _, c := range e.Commands {
		for _, topic := range c.Topics {
			f.deliverLocked(subject{topic: topic}, e)
		}
		if c.TopicsUnknown {
			for s := range f.waiting {
				f.deliverLocked(s, e)
			}
		}
	}
}

// deliverLocked hands e to the watchers of s.
func (f *Feed) deliverLocked(s subject, e Entry) {
	for w := range f.waiting[s] {
		if w.after < e.Index {
			f.finishLocked(w, e)
		}
	}
}

// PublishEmpty records that the log entry at index has executed no command.
func (f *Feed) PublishEmpty(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.publishedIndex = index + f.offset
}

// ResetTo records that the state has reached index by other means than commands, as when it is loaded from a snapshot.
// The feed cannot show what has changed, so all watchers fail.
func (f *Feed) ResetTo(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resetLocked(index + f.offset)
}

// ExtendBackTo follows ResetTo if the last command before the reset is known to be at index. A watcher that has seen it can then
// continue.
func (f *Feed) ExtendBackTo(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.floor = index + f.offset
}

// SetHead records that the state has reached index. It is called for each entry or snapshot, before Publish,
// PublishEmpty or ResetTo. offset is what turns raft's indexes into external ones. If it changes, the feed is reset.
func (f *Feed) SetHead(index, offset uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.head = index + offset
	if offset != f.offset {
		f.offset = offset
		f.resetLocked(f.head)
	}
}

// resetLocked empties the feed, and ends all watches. That includes watchers with a later index: they have seen another
// history, because a recovered node can go back.
func (f *Feed) resetLocked(index uint64) {
	f.floor, f.head = index, index
	f.publishedIndex = index
	f.entries = nil
	f.commands, f.bytes = 0, 0
	for _, watchers := range f.waiting {
		for w := range watchers {
			f.finishLocked(w, Entry{})
		}
	}
}

// Next waits for the first entry with an index above after that has a command that matches topics. It fails with
// ErrTooFarBehind if the feed cannot tell which entry that is, or with ctx.Err(). With an error, the Index of the
// returned entry is the one up to which there is known to be no match, so the caller can continue from there.
func (f *Feed) Next(ctx context.Context, after uint64, topics []string) (Entry, error) {
	if err := ctx.Err(); err != nil {
		return Entry{Index: after}, err
	}
	w := f.watch(after, topics)
	select {
	case <-w.done:
		if w.entry.Index == 0 {
			return Entry{Index: after}, fmt.Errorf("%w: this node no longer has all commands after log index %d; start again with ReadWithIndex", ErrTooFarBehind, after)
		}
		if len(topics) > 0 && slices.ContainsFunc(w.entry.Commands, func(c Command) bool { return c.TopicsUnknown }) {
			return Entry{Index: after}, fmt.Errorf("%w at log index %d; start again with ReadWithIndex", ErrTopicsUnknown, w.entry.Index)
		}
		return w.entry, nil
	case <-ctx.Done():
		f.mu.Lock()
		defer f.mu.Unlock()
		if w.callers > 0 { // still registered, so nothing has matched
			after = max(after, f.publishedIndex)
			w.callers--
			if w.callers == 0 {
				f.finishLocked(w, Entry{})
			}
		}
		return Entry{Index: after}, ctx.Err()
	}
}

// watch returns a watcher that either is done, or will be once a matching entry is published. Searching and
// registering happen under one lock, so no entry can slip in between.
func (f *Feed) watch(after uint64, topics []string) *watcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.latest.waitsFor(after, topics) { // nothing has matched since after, even among the evicted entries
		f.latest.callers++
		return f.latest
	}
	w := &watcher{after: after, callers: 1, done: make(chan struct{})}
	if after < f.floor || after > f.head {
		f.finishLocked(w, Entry{})
		return w
	}
	firstUnseen := sort.Search(len(f.entries), func(i int) bool { return f.entries[i].Index > after })
	for _, e := range f.entries[firstUnseen:] {
		if slices.ContainsFunc(e.Commands, func(c Command) bool { return c.MatchesTopics(topics) }) {
			f.finishLocked(w, e)
			return w
		}
	}
	for _, topic := range topics {
		w.subjects = append(w.subjects, subject{topic: topic})
	}
	if len(topics) == 0 {
		w.subjects = []subject{{all: true}}
	}
	if f.waiting == nil {
		f.waiting = make(map[subject]map[*watcher]bool)
	}
	for _, s := range w.subjects {
		if f.waiting[s] == nil {
			f.waiting[s] = make(map[*watcher]bool)
		}
		f.waiting[s][w] = true
	}
	f.latest = w
	return w
}

// finishLocked hands e to the callers of w, and unregisters it. It must be called only once for each watcher.
func (f *Feed) finishLocked(w *watcher, e Entry) {
	w.entry, w.callers = e, 0
	close(w.done)
	if f.latest == w {
		f.latest = nil
	}
	for _, s := range w.subjects {
		delete(f.waiting[s], w)
		if len(f.waiting[s]) == 0 {
			delete(f.waiting, s)
		}
	}
}
