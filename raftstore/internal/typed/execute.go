package typed

import (
	"reflect"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/resultlog"
)

// current collects what happens in the log entry that is being applied.
type current struct {
	executed bool
	sum      uint64 // of the results
	commands []feed.Command
	replaced bool // the state was restored
}

// execute calls the program's apply function. entry is the encoded command, and timer is the one that it is from, if any.
func (m *Machine) execute(index uint64, entry []byte, command any, now time.Time, timer *dueTimer) Answer {
	if m.cfg.Inspect != nil {
		return m.inspect(index, entry, command, now, timer)
	}
	answer, _, _ := m.run(index, entry, command, now, timer) // the answer has both
	return answer
}

// run executes a command, and also returns what apply has returned.
func (m *Machine) run(index uint64, entry []byte, command any, now time.Time, timer *dueTimer) (Answer, any, error) {
	if timer != nil {
		m.program.Timers(m.value).remove(timer.name)
	}
	if m.program.SetTime != nil {
		m.program.SetTime(command, now)
	}
	topics := topicsOf(command)
	var result any
	var err error
	dropped := false
	if apply := func() { result, err = m.callApply(index, command) }; m.program.Timers == nil || m.InUse(FeatureTimers) {
		apply()
	} else {
		dropped = m.withoutTimers(apply)
	}
	answer, sum := m.answer(result, err)
	if dropped {
		m.cfg.Logger.Error("raftstore: a command was executed, but "+timersTooEarly, "index", index)
		answer.Lost = timersTooEarly
	}
	m.current.executed, m.current.sum = true, fingerprint.Combine(m.current.sum, sum)
	if m.cfg.Feed != nil {
		if err == nil {
			topics = append(topics, topicsOf(result)...)
		}
		m.current.commands = append(m.current.commands, feed.Command{Data: entry, Result: answer.Result, Err: m.cfg.ErrorOf(answer), Time: now, Topics: topics})
	}
	m.readers.wake()
	return answer, result, err
}

func (m *Machine) callApply(index uint64, command any) (any, error) {
	returned := false
	defer func() {
		if !returned {
			m.cfg.Logger.Error("raftstore: apply panicked; it will do so on every node and at every start, "+
				"until a release of the program handles this command, for example by returning an error", "index", index)
		}
	}()
	result, err := m.program.apply(m.value, command)
	returned = true
	return result, err
}

// answer encodes what apply has returned. All errors have the same checksum, because their texts may differ.
func (m *Machine) answer(result any, err error) (answer Answer, sum uint64) {
	if err != nil {
		return refusal(err), 0
	}
	if answer.Result, err = m.Results.EncodeMessage(result); err != nil {
		answer.Lost = ValidText(err.Error())
	}
	if answer.Result == nil {
		answer.Error = new(answer.Lost) // for nodes that don't know Lost
	}
	return answer, fingerprint.Sum(result)
}

// Reached is called when the state has reached a log index, through all commands of that entry or through Restore.
func (m *Machine) Reached(index uint64) {
	done := m.current
	m.current = current{commands: done.commands[:0]}
	defer clear(done.commands)
	if done.executed {
		m.resultLog.Add(index, done.sum)
	}
	switch {
	case m.cfg.Feed == nil:
	case done.replaced:
		m.cfg.Feed.SkipTo(index)
	case done.executed:
		m.cfg.Feed.Publish(feed.Entry{Index: index, Commands: slices.Clone(done.commands)})
	}
}

// ResultLog returns the checksums of the latest results.
func (m *Machine) ResultLog() *resultlog.Log { return &m.resultLog }

// CommandOf decodes a command of the feed.
func (m *Machine) CommandOf(c feed.Command) (any, error) {
	entry, err := m.decode(c.Data)
	if err == nil && m.program.SetTime != nil {
		m.program.SetTime(entry.Command, c.Time)
	}
	return entry.Command, err
}

// Watchable is raftstore.Watchable.
type Watchable interface{ WatchTopics() []string }

// topicsOf returns a copy of the topics of a command or result, which may itself be a pointer.
func topicsOf(v any) []string {
	if w, ok := v.(Watchable); ok {
		return slices.Clone(w.WatchTopics())
	}
	if p := reflect.ValueOf(v).Elem(); p.Kind() == reflect.Pointer && !p.IsNil() {
		if w, ok := reflect.TypeAssert[Watchable](p); ok {
			return slices.Clone(w.WatchTopics())
		}
	}
	return nil
}
