// Package feed keeps the commands that a node has applied lately, and hands them to watchers. Publishing never waits
// for a watcher, and wakes only those whose topics it concerns.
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

// ErrTooFarBehind is raftstore.ErrTooFarBehind.
var ErrTooFarBehind = errors.New("raftstore: the watcher is too far behind")

// The limits of a feed. It keeps its latest entry even if that exceeds them.
const (
	MaxCommands = 10_000
	MaxBytes    = 16 << 20
)

// Entry has the commands of one log entry. Nobody may change it once it is published.
type Entry struct {
	Index    uint64
	Commands []Command
}

// Command is an executed command. It is encoded, so that each watcher gets a copy that shares nothing with the state.
type Command struct {
	*CommandMeta
	Data, Result []byte
}

// CommandMeta is what the commands of a batch usually have in common.
type CommandMeta struct {
	SchemaID, Kind string    // of a command from a batch; without them, Data is a whole entry
	ResultTypeHash string    // of the result
	LogTime        time.Time // log time
	WallTime       time.Time
	Err            error
	Topics         []string
}

// MatchesTopics reports whether the command has one of the topics, or there are none.
func (c Command) MatchesTopics(topics []string) bool {
	return len(topics) == 0 || slices.ContainsFunc(c.Topics, func(t string) bool { return slices.Contains(topics, t) })
}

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

// Feed is safe for concurrent use. The zero value is empty, and starts at the beginning of the log.
type Feed struct {
	mu              sync.Mutex
	offset          uint64 // see Reach
	head            uint64 // the index of the state
	passed          uint64 // all commands up to this index have been published
	floor           uint64 // entries has all commands after this index
	entries         []Entry
	commands, bytes int
	waiting         map[subject]map[*watcher]bool
}

// subject is one topic, or all commands.
type subject struct {
	topic string
	all   bool
}

type watcher struct {
	after    uint64
	subjects []subject
	next     chan Entry // closed if the feed has skipped entries
}

// Publish appends an entry.
func (f *Feed) Publish(e Entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e.Index += f.offset
	f.head, f.passed = e.Index, e.Index
	f.entries, f.commands, f.bytes = append(f.entries, e), f.commands+len(e.Commands), f.bytes+e.size()
	for len(f.entries) > 1 && (f.commands > MaxCommands || f.bytes > MaxBytes) {
		oldest := f.entries[0]
		f.entries[0] = Entry{}
		f.entries, f.floor = f.entries[1:], oldest.Index
		f.commands, f.bytes = f.commands-len(oldest.Commands), f.bytes-oldest.size()
	}
	f.deliver(subject{all: true}, e)
	for _, c := range e.Commands {
		for _, topic := range c.Topics {
			f.deliver(subject{topic: topic}, e)
		}
	}
}

func (f *Feed) deliver(s subject, e Entry) {
	for w := range f.waiting[s] {
		if w.after < e.Index {
			w.next <- e
			f.remove(w)
		}
	}
}

// PublishEmpty records that an entry has no commands.
func (f *Feed) PublishEmpty(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.passed = index + f.offset
}

// ResetTo records that the state has reached an index by other means than commands.
func (f *Feed) ResetTo(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.skipTo(index + f.offset)
}

// SetHead announces each entry or snapshot, before Publish or ResetTo. Watchers see all indexes with the offset added.
// A change of the offset is a skip.
func (f *Feed) SetHead(index, offset uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.head = index + offset; offset != f.offset {
		f.offset = offset
		f.skipTo(f.head)
	}
}

// skipTo ends all watches. Even one with a later index has seen another state, because a recovered node can go back.
func (f *Feed) skipTo(index uint64) {
	f.floor, f.head = index, index
	f.entries, f.passed = nil, index
	f.commands, f.bytes = 0, 0
	for _, watchers := range f.waiting {
		for w := range watchers {
			close(w.next)
			f.remove(w)
		}
	}
}

// Next waits for the first entry after an index with a command that concerns the topics. With an error, the entry
// has the index up to which there is known to be none.
func (f *Feed) Next(ctx context.Context, after uint64, topics []string) (Entry, error) {
	if err := ctx.Err(); err != nil {
		return Entry{Index: after}, err
	}
	w := f.watch(after, topics)
	select {
	case e, ok := <-w.next:
		if !ok {
			return Entry{Index: after}, fmt.Errorf("%w: this node no longer has all commands after log index %d; start again with ReadWithIndex", ErrTooFarBehind, after)
		}
		return e, nil
	case <-ctx.Done():
		f.mu.Lock()
		defer f.mu.Unlock()
		if len(w.subjects) > 0 && f.waiting[w.subjects[0]][w] { // it has missed nothing
			after = max(after, f.passed)
		}
		f.remove(w)
		return Entry{Index: after}, ctx.Err()
	}
}

// watch returns a watcher that either has its answer already, or is registered for it.
func (f *Feed) watch(after uint64, topics []string) *watcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := &watcher{after: after, next: make(chan Entry, 1)}
	if after < f.floor || after > f.head {
		close(w.next)
		return w
	}
	for _, e := range f.entries[sort.Search(len(f.entries), func(i int) bool { return f.entries[i].Index > after }):] {
		if slices.ContainsFunc(e.Commands, func(c Command) bool { return c.MatchesTopics(topics) }) {
			w.next <- e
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
	return w
}

func (f *Feed) remove(w *watcher) {
	for _, s := range w.subjects {
		if delete(f.waiting[s], w); len(f.waiting[s]) == 0 {
			delete(f.waiting, s)
		}
	}
}
