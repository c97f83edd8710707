package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
)

// Outcome returns what is left of a driver for a week after its record was deleted: its id, user, state and times, and
// as much of its last attempt as explains its end. Its Spec only shows whether spark.master began with spark://.
func (v *View) Outcome(id string) (*Driver, bool) { return v.records.outcome(id) }

func (t *trees) outcome(id string) (*Driver, bool) {
	for _, table := range [...]memoTable{driverOutcomes, namedRunOutcomes} {
		if m, found := t.memos[table].byKey.Get(id); found {
			return decodeOutcome(m), true
		}
	}
	return nil, false
}

// keepOutcome keeps the outcome of a driver whose record is being deleted. It cuts no text short, because half a secret
// might not be recognized and redacted.
func (t *txn) keepOutcome(d *Driver) {
	p := &fsmpb.Driver{
		Seq: d.Seq, State: string(d.State), User: d.User, Reason: d.Reason, NextAttempt: d.NextAttempt,
		SubmittedMs: d.SubmittedMs, FinishedMs: d.FinishedMs, NamedRun: d.NamedRun, Spec: specwire.ForOutcome(d.Spec),
	}
	if a := d.Current(); a != nil && a.Last != nil {
		p.Attempts = []*fsmpb.Attempt{outcomeOfAttempt(a)}
	}
	table := driverOutcomes
	if d.NamedRun != nil {
		table = namedRunOutcomes
	}
	t.keepMemo(table, d.ID, p)
}

func outcomeOfAttempt(a *Attempt) *fsmpb.Attempt {
	p := &fsmpb.Attempt{Number: a.Number, Last: &Status{State: a.Last.State}}
	if TaskState(a.Last.State) == TaskFinished {
		return p
	}
	p.AgentId, p.AgentHost = a.AgentID, a.AgentHost
	p.StartedMs = a.StartedMs
	p.Last.Message = a.Last.Message
	p.Last.Reason, p.Last.HasReason = a.Last.Reason, a.Last.HasReason
	if a.Failure != nil {
		p.Failure = &Failure{Reason: a.Failure.Reason}
	}
	return p
}

func decodeOutcome(m *memo) *Driver {
	p := new(fsmpb.Driver)
	m.decode(p)
	p.Id, p.ChangedMs = m.key, p.FinishedMs
	for _, a := range p.Attempts {
		a.TaskId = TaskID(p.Id, a.Number)
		if a.Last != nil {
			a.Last.TaskId = a.TaskId
		}
	}
	return driverFromPB(p)
}
