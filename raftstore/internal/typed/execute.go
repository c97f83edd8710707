package typed

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"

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

// execute calls the program's apply function. timer is the one that the command is from, if any.
func (m *Machine) execute(index uint64, from source, command any, now Times, timer *dueTimer) Answer {
	if m.cfg.Inspect != nil {
		return m.inspect(index, from, command, now, timer)
	}
	answer, _, _ := m.run(index, from, command, now, timer) // the answer has both
	return answer
}

// run executes a command, and also returns what apply has returned.
func (m *Machine) run(index uint64, from source, command any, now Times, timer *dueTimer) (Answer, any, error) {
	if timer != nil {
		m.program.Timers(m.value).remove(timer.name)
	}
	m.program.setTime(command, now)
	topics := topicsOf(m.Commands.argument(command))
	var result any
	var err error
	dropped := false
	if apply := func() { result, err = m.callApply(index, command, timer) }; m.program.Timers == nil || m.InUse(FeatureTimers) {
		apply()
	} else {
		dropped = m.withoutTimers(apply)
	}
	answer, value := m.answer(command, result, err)
	sum, _ := fingerprint.Scope{Flat: m.described.Load()}.SumUpTo(value, math.MaxInt)
	if dropped {
		m.cfg.Logger.Error("raftstore: a command was executed, but "+timersTooEarly, "index", index)
		answer.Lost = timersTooEarly
	}
	m.current.executed, m.current.sum = true, fingerprint.Combine(m.current.sum, sum)
	if m.cfg.Feed != nil {
		m.publish(from, now, &answer, append(topics, topicsOf(value)...))
	}
	return answer, result, err
}

// publish collects a command for the feed.
func (m *Machine) publish(from source, now Times, answer *Answer, topics []string) {
	c := feed.Command{Data: from.entry, Result: answer.Result}
	label := feed.Label{Shape: answer.Shape, Time: now.Log, WallTime: now.Wall, Topics: topics}
	if !answer.isResult() {
		label.Err = m.cfg.ErrorOf(new(*answer))
	}
	if b := from.batch; b != nil {
		label.Types, label.Kind = b.Shape, b.commands[from.position].kind
		c.Data = b.commands[from.position].data
	}
	if n := len(m.current.commands); n > 0 && m.current.commands[n-1].Matches(&label) {
		c.Label = m.current.commands[n-1].Label
	} else {
		c.Label = new(label)
	}
	m.current.commands = append(slices.Grow(m.current.commands, 1+from.following()), c)
}

func (m *Machine) callApply(index uint64, command any, timer *dueTimer) (any, error) {
	returned := false
	defer func() {
		if !returned {
			m.explainPanic(index, timer)
		}
	}()
	result, err := m.program.apply(m.value, command)
	returned = true
	return result, err
}

func (m *Machine) explainPanic(index uint64, timer *dueTimer) {
	log := m.cfg.Logger.With("index", index)
	see := fmt.Sprintf("log -data-dir %s -index %d", cmp.Or(m.cfg.DataDir, "DIR"), index)
	if timer != nil { // its command is not in the log
		log = log.With("timer", timer.name)
		see = fmt.Sprintf("state -data-dir %s -before %d", cmp.Or(m.cfg.DataDir, "DIR"), index)
	}
	log.Error("raftstore: apply panicked; it will do so on every node and at every start, " +
		"until a release of the program handles this command, for example by returning an error. " +
		"To see the command, run this with the program's command line from package raftstore/operator: " + see)
}

// answer encodes what apply has returned, and returns the value to compare between nodes. That is nil for all errors,
// because their texts may differ.
func (m *Machine) answer(command, result any, err error) (answer Answer, value any) {
	if err != nil {
		return refusal(err), nil
	}
	value, ok := m.Commands.result(command, result)
	if !ok {
		lost := "apply has returned a result of another type than that of the command's kind"
		return Answer{Lost: lost, Error: &lost}, result
	}
	return m.Commands.resultsOf(command).answer(value, m.described.Load()), value
}

// Reached is called when the state has reached a log index, through all commands of that entry or through Restore.
func (m *Machine) Reached(index uint64) {
	done := m.current
	m.current = current{}
	if done.executed {
		m.resultLog.Add(index, done.sum)
	}
	switch {
	case m.cfg.Feed == nil:
	case done.replaced:
		m.cfg.Feed.SkipTo(index)
	case done.executed:
		m.cfg.Feed.Publish(feed.Entry{Index: index, Commands: done.commands})
	}
}

// ResultLog returns the checksums of the latest results.
func (m *Machine) ResultLog() *resultlog.Log { return &m.resultLog }

// CommandOf decodes a command of the feed.
func (m *Machine) CommandOf(c feed.Command) (command any, err error) {
	var entry logEntry
	if c.Types == "" {
		entry, err = m.decode(c.Data)
	} else {
		entry.Command, err = m.decodeBatched(c.Types, c.Kind, c.Data)
	}
	if err == nil {
		m.program.setTime(entry.Command, Times{c.Time, c.WallTime})
	}
	return entry.Command, err
}

// Watchable is raftstore.Watchable.
type Watchable interface{ WatchTopics() []string }

// topicsOf returns a copy of the topics of a command or result, which may itself be a pointer.
func topicsOf(v any) []string {
	if v == nil {
		return nil
	}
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
