package query

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// Redact hides the secrets that redact.DefaultPattern finds in a text from a submission, a driver or Mesos. All text
// about drivers and applications passes through it before it is shown, except for the submission itself, which has its
// own pattern; see launch.Description.Display.
func Redact(text string) string { return redact.Text(redact.DefaultPattern, text) }

// RedactedDriver returns d without secrets in its name, main class and reason. Records in the state must not be
// changed, so it returns a shallow copy if there is anything to hide, and otherwise d itself.
func RedactedDriver(d *fsm.Driver) *fsm.Driver {
	name := Redact(d.Name)
	class := Redact(d.MainClass)
	reason := Redact(d.Reason)
	if name == d.Name && class == d.MainClass && reason == d.Reason {
		return d
	}
	shown := *d
	shown.Name = name
	shown.MainClass = class
	shown.Reason = reason
	return &shown
}

// Redactor hides the secrets of the stored submission spec wherever text repeats them; see dispatcher.SpecRedactor. The
// function Redact cannot find those, because no name precedes them.
type Redactor func(spec []byte, text string) string

// Redact calls r. A nil Redactor returns text unchanged.
func (r Redactor) Redact(spec []byte, text string) string {
	if r == nil {
		return text
	}
	return r(spec, text)
}
