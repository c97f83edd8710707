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

// execution is one command on its way through the machine.
type execution struct {
	index   uint64
	now     Times
	from    source
	command any
	timer   *dueTimer // the one that the command is from, if any
	answer  Response
}

// execute calls the program's apply function, and sets e.answer.
func (m *Machine) execute(e *execution) {
	if m.cfg.Inspect != nil {
		e.answer = m.inspect(*e)
	} else {
		_, _ = m.run(e) // the answer has both
	}
}

// run executes a command, and also returns what apply has returned.
func (m *Machine) run(e *execution) (result any, err error) {
	if e.timer != nil {
		m.program.Timers(m.value).remove(e.timer.name)
	}
	m.program.setTime(e.command, e.now)
	topics := TopicsOf(m.Commands.argument(e.command))
	dropped := false
	if apply := func() { result, err = m.callApply(e) }; m.program.Timers == nil || m.InUse(FeatureTimers) {
		apply()
	} else {
		dropped = m.withoutTimers(apply)
	}
	value := m.answer(e, result, err)
	sum, _ := fingerprint.Scope{Flat: m.described.Load()}.SumUpTo(value, math.MaxInt)
	if dropped {
		m.cfg.Logger.Error("raftstore: a command was executed, but "+timersTooEarly, "index", e.index)
		e.answer.LostReason = timersTooEarly
	}
	m.current.executed, m.current.sum = true, fingerprint.Combine(m.current.sum, sum)
	if m.cfg.Feed != nil {
		m.publish(e, append(topics, TopicsOf(value)...))
	}
	return result, err
}

// publish collects a command for the feed.
func (m *Machine) publish(e *execution, topics []string) {
	c := feed.Command{Data: e.from.entry, Result: e.answer.Result}
	var types, kind string
	if b := e.from.batch; b != nil {
		types, kind = b.TypeHash, b.commands[e.from.position].kind
		c.Data = b.commands[e.from.position].data
	}
	if n := len(m.current.commands); n > 0 && e.answer.isResult() {
		last := m.current.commands[n-1].CommandMeta
		sameTypes := last.SchemaID == types && last.Kind == kind && last.ResultTypeHash == e.answer.TypeHash
		if sameTypes && last.Err == nil && (Times{last.LogTime, last.WallTime}) == e.now && slices.Equal(last.Topics, topics) {
			c.CommandMeta = last
		}
	}
	if c.CommandMeta == nil {
		c.CommandMeta = &feed.CommandMeta{SchemaID: types, Kind: kind, ResultTypeHash: e.answer.TypeHash, LogTime: e.now.Log, WallTime: e.now.Wall, Topics: topics}
		if !e.answer.isResult() {
			c.Err = m.cfg.ErrorOf(new(e.answer))
		}
	}
	m.current.commands = append(slices.Grow(m.current.commands, 1+e.from.following()), c)
}

func (m *Machine) callApply(e *execution) (any, error) {
	returned := false
	defer func() {
		if !returned {
			m.explainPanic(e.index, e.timer)
		}
	}()
	result, err := m.applyAndSeal(m.value, e.command, e.now)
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
func (m *Machine) answer(e *execution, result any, err error) (value any) {
	if err != nil {
		e.answer = refusal(err)
		return nil
	}
	value, ok := m.Commands.result(e.command, result)
	if !ok {
		lost := "apply has returned a result of another type than that of the command's kind"
		e.answer = Response{LostReason: lost, Error: &lost}
		return result
	}
	m.Commands.resultsOf(e.command).encode(&e.answer, value, m.described.Load())
	return value
}

// FinishIndex is called when the state has reached a log index, through all commands of that entry or through Restore.
func (m *Machine) FinishIndex(index uint64) {
	done := m.current
	m.current = current{}
	if done.executed {
		m.resultLog.Add(index, done.sum)
	}
	switch {
	case m.cfg.Feed == nil:
	case done.replaced:
		m.cfg.Feed.ResetTo(index)
	case done.executed:
		m.cfg.Feed.Publish(feed.Entry{Index: index, Commands: done.commands})
	default:
		m.cfg.Feed.PublishEmpty(index)
	}
}

// ResultLog returns the checksums of the latest results.
func (m *Machine) ResultLog() *resultlog.Log { return &m.resultLog }

// CommandOf decodes a command of the feed.
func (m *Machine) CommandOf(c feed.Command) (command any, err error) {
	var entry logEntry
	if c.SchemaID == "" {
		entry, err = m.decode(c.Data)
	} else {
		entry.Command, err = m.decodeBatched(c.SchemaID, c.Kind, c.Data)
	}
	if err == nil {
		m.program.setTime(entry.Command, Times{c.LogTime, c.WallTime})
	}
	return entry.Command, err
}

// Watchable is raftstore.Watchable.
type Watchable interface{ WatchTopics() []string }

// TopicsOf returns a copy of the topics of a command or result, which may itself be a pointer.
func TopicsOf(v any) []string {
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
