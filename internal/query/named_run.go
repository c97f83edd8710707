package query

import (
	"bytes"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// NamedRun returns the redacted name of the run that d belongs to, and the generation that has started d. Both are empty
// if d has no named run, or if the cluster could not store them yet.
func NamedRun(d *fsm.Driver) (name, generation string) {
	return Redact(d.NamedRun.GetName()), Redact(d.NamedRun.GetGeneration())
}

// matchesRunName reports whether d belongs to a run with the name q.RunName. The run's key also finds a name that is
// redacted, truncated or not stored. That would confirm a guessed secret, so it is only for a caller who may change d,
// or who has started the run before somebody else resubmitted it.
func (q DriverQuery) matchesRunName(d *fsm.Driver) bool {
	if q.RunName == "" || d.NamedRun == nil {
		return q.RunName == ""
	}
	shown := Redact(d.NamedRun.Name)
	mayChangeOwn := q.Caller.actsFor(q.Caller.User)
	if q.Caller.User != "" && mayChangeOwn && bytes.Equal(d.NamedRun.Key, namedrun.Key(q.Caller.User, q.RunName)) {
		return true
	}
	if q.Caller.MayChange(d) {
		return shown == q.RunName || bytes.Equal(d.NamedRun.Key, namedrun.Key(d.User, q.RunName))
	}
	return shown == q.RunName || shown == wording.Truncate(strings.ToValidUTF8(q.RunName, "\uFFFD"))
}
