package typed

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"runtime/debug"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file calls the program's apply function for a command that is known to be new, whether it comes from a client
// session, a timer or the embedded machine. It also passes the outcome on to the result log, by which nodes detect that
// they have diverged, and to the feed for watchers.

// entryEffects collects what the current log entry has done, until FinishIndex publishes it. One entry can hold several
// batches.
type entryEffects struct {
	executed bool           // at least one command was executed
	sum      uint64         // the checksum of the results, in order
	commands []feed.Command // for Config.Feed
	replaced bool           // Restore or Adopt has replaced the state with another
}

// stepInputs holds the inputs that all commands of a step share.
type stepInputs struct {
	EntryInfo
	now     Times
	origin  Origin
	offsets bool // see stamp.Offsets
}

// execution holds the inputs of one command.
type execution struct {
	stepInputs
	from     commandSource
	command  any
	timer    *dueTimer // the timer that the command comes from, or nil
	embedded bool      // the command comes from the embedded machine
}

// removeTimer removes the timer that the command of e comes from, if any, from a state.
func (m *Machine) removeTimer(state any, e *execution) {
	if e.timer != nil {
		m.program.Timers(state).remove(e.timer.name)
	}
}

// execute executes e.command, through Config.Inspect if that is set. The caller holds mu.
func (m *Machine) execute(e *execution) Response {
	switch {
	case m.Outcomes.Differs(): // this state is of no use, and apply might panic on a state that it has never seen
		return errorResponse(errs.ErrLogicChanged)
	case m.rescue != nil && m.rescue.skips(e.Index):
		m.skip(e)
		return errorResponse(errSkipped)
	case m.cfg.Inspect != nil:
		return m.inspect(*e)
	}
	resp, _, _ := m.run(e) // the response has the result and the error
	return resp
}

// prepare completes a decoded command for apply.
func (m *Machine) prepare(command any, step stepInputs) {
	if step.offsets {
		roundtrip.FixZones(m.Commands.argument(command))
	}
	anymap.BuildIndexes(m.Commands.argument(command)) // apply may put such a map into the state
	m.program.setTime(command, step.now)
}

// run executes e.command, and records the outcome in m.current. It returns the response, and what apply has returned.
func (m *Machine) run(e *execution) (resp Response, result any, err error) {
	m.removeTimer(m.value, e) // first, so that the command can set the timer again
	m.prepare(e.command, e.stepInputs)
	// apply may change the command, so its topics are copied beforehand.
	topics, topicsKnown := m.topicsOf(m.Commands.argument(e.command), e.Index)
	apply := func() { result, err = m.callApply(e) }
	droppedTimer := false // the command has set a timer before all members support timers
	if m.program.Timers == nil || m.InUse(FeatureTimers) {
		apply()
	} else {
		droppedTimer = m.withoutTimers(apply)
	}
	value := m.encodeResponse(&resp, e.command, result, err)
	// The checksum is computed from the value, because equal results may have different JSON.
	sum, _ := fingerprint.Scope{Flat: m.usesFormat2.Load()}.SumUpTo(value, math.MaxInt)
	if droppedTimer {
		m.cfg.Logger.Error("raftstore: a command was executed, but "+timersTooEarly, "index", e.Index)
		resp.LostReason = timersTooEarly
	}
	m.current.executed = true
	m.current.sum = fingerprint.Combine(m.current.sum, sum)
	if m.cfg.Feed != nil {
		resultTopics, resultTopicsKnown := m.topicsOf(value, e.Index)
		m.publish(e, &resp, append(topics, resultTopics...), !topicsKnown || !resultTopicsKnown)
	}
	if took := m.step.lap(); m.Usage != nil {
		m.Usage.observeCommand(m.kindOf(e.command), e.Index, took, err != nil)
	}
	return resp, result, err
}

// topicsOf is like TopicsOf, but logs a panic and returns false. Only watchers need topics, so the command goes on.
func (m *Machine) topicsOf(v any, index uint64) (topics []string, ok bool) {
	defer func() {
		if cause := recover(); cause != nil {
			m.topicsPanicked.Do(func() {
				m.cfg.Logger.Error("raftstore: WatchTopics panicked, which ends all watches of topics; it must cope with any command or result",
					"index", index, "panic", cause, "stack", string(debug.Stack()))
			})
		}
	}()
	return TopicsOf(v), true
}

// publish adds an executed command to those that FinishIndex passes to the feed. To save memory, it shares the metadata
// of the previous command if nothing in it differs.
func (m *Machine) publish(e *execution, resp *Response, topics []string, topicsUnknown bool) {
	c := feed.Command{Data: e.from.entry, Result: resp.Result}
	var schemaID, kind string
	if b := e.from.batch; b != nil {
		schemaID, kind = b.TypeHash, b.commands[e.from.position].kind
		c.Data = b.commands[e.from.position].data
	}
	if n := len(m.current.commands); n > 0 && resp.isResult() {
		last := m.current.commands[n-1].CommandMeta
		sameTypes := last.SchemaID == schemaID && last.Kind == kind && last.ResultTypeHash == resp.TypeHash
		sameTopics := slices.Equal(last.Topics, topics) && last.TopicsUnknown == topicsUnknown
		if sameTypes && sameTopics && last.Err == nil && (Times{last.LogTime, last.WallTime}) == e.now {
			c.CommandMeta = last
		}
	}
	if c.CommandMeta == nil {
		c.CommandMeta = &feed.CommandMeta{
			SchemaID: schemaID, Kind: kind, ResultTypeHash: resp.TypeHash,
			LogTime: e.now.Log, WallTime: e.now.Wall, Topics: topics, TopicsUnknown: topicsUnknown,
		}
		if !resp.isResult() {
			c.Err = m.cfg.ErrorOf(new(*resp))
		}
	}
	m.current.commands = append(slices.Grow(m.current.commands, 1+e.from.remaining()), c)
}

// callApply calls the program's apply function, and adds the outcome to m.Outcomes. If apply panics, callApply logs advice
// but does not recover, because the state may be half changed.
func (m *Machine) callApply(e *execution) (any, error) {
	returned := false
	defer func() {
		if !returned && m.rescue != nil {
			m.rescue.add(e, m.kindOf(e.command))
		} else if !returned {
			m.explainPanic(e.Index, m.kindOf(e.command), e.timer)
		}
	}()
	result, done, err := m.applyAndAssignIDs(m.value, e.command, e)
	returned = true
	m.Outcomes.Add(done)
	return result, err
}

// explainPanic tells the operator how to find the command that has made apply panic, and how to return to service. timer is nil unless
// the command came from one.
func (m *Machine) explainPanic(index uint64, kind *Kind, timer *dueTimer) {
	log, dir := m.cfg.Logger.With("index", index), cmp.Or(m.cfg.DataDir, "DIR")
	if kind != nil {
		log = log.With("kind", kind.Name)
	}
	inspect := fmt.Sprintf("cluster log -data-dir %s -index %d", dir, index)
	if timer != nil { // a timer's command is not in the log
		log = log.With("timer", timer.name)
		inspect = fmt.Sprintf("cluster state -data-dir %s -before %d", dir, index)
	}
	log.Error("raftstore: apply panicked; it will do so on every node and at every start, until a release handles this command. " +
		"The program's command line from package raftstore/operator shows the command with: " + inspect + ". " +
		"To return to service without the command, stop all nodes, and run this on each: " +
		"cluster recover -data-dir " + dir + " -skip-panics; " +
		"see 'Rescue a service whose apply panics' in docs/library/runbooks.md")
}

// kindOf returns the kind of a command, or nil if it has none.
func (m *Machine) kindOf(command any) *Kind {
	if len(m.program.Kinds) == 0 {
		return nil
	}
	return contentOf(command).kind
}

// encodeResponse encodes what apply has returned into resp, which is too large to copy for each command. It returns the value that
// nodes compare. That value is nil for every error, because error texts may differ between nodes.
func (m *Machine) encodeResponse(resp *Response, command, result any, err error) (value any) {
	if err != nil {
		*resp = errorResponse(err)
		return nil
	}
	value, ok := m.Commands.result(command, result)
	if !ok {
		lost := "apply has returned a result of another type than that of the command's kind"
		*resp = Response{LostReason: lost, Error: &lost}
		return result
	}
	m.Commands.resultsOf(command).encode(resp, value, m.usesFormat2.Load())
	return value
}

// FinishIndex is called when the state has reached a log index, either through all commands of that entry or through
// Restore. It publishes the entry's effects to the result log and the feed. It must also be called for entries that are
// not for the machine, so that watchers can advance past them.
func (m *Machine) FinishIndex(index uint64) {
	done := m.current
	m.current = entryEffects{}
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

// ResultLog returns the checksums of the results of the latest entries.
func (m *Machine) ResultLog() *outcome.ResultLog { return &m.resultLog }

// CommandOf decodes a command from the feed, and gives it the times that it was executed with.
func (m *Machine) CommandOf(c feed.Command) (command any, err error) {
	var entry logEntry
	if c.SchemaID == "" {
		entry, err = m.decode(c.Data)
	} else {
		entry.Command, err = m.decodeBatched(c.SchemaID, c.Kind, c.Data, true)
	}
	if err == nil {
		m.prepare(entry.Command, stepInputs{now: Times{c.LogTime, c.WallTime}, offsets: true})
	}
	return entry.Command, err
}

// Watchable is implemented by the commands and results that have topics. It mirrors raftstore.Watchable.
type Watchable interface{ WatchTopics() []string }

// TopicsOf returns a copy of the topics of the command or result that v points to, or nil if it is not Watchable. The
// command or result may itself be a pointer.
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
