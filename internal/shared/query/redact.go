package query

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
)

// Redact redacts the secrets in a text from a submission, a driver or Mesos. All text about drivers and
// applications passes through it before it is shown, except for the submission itself, which has its own
// pattern; see launch.Description.Display.
func Redact(text string) string { return redact.Text(redact.DefaultPattern, text) }

// RedactedDriver returns a driver without secrets in its name, main class and reason.
func RedactedDriver(d *fsm.Driver) *fsm.Driver {
	name, class, reason := Redact(d.Name), Redact(d.MainClass), Redact(d.Reason)
	if name == d.Name && class == d.MainClass && reason == d.Reason {
		return d
	}
	shown := *d
	shown.Name, shown.MainClass, shown.Reason = name, class, reason
	return &shown
}

// Redactor redacts the secrets of a stored submission wherever a text repeats them; see dispatcher.SpecRedactor.
// Text cannot recognize those. A nil Redactor knows none.
type Redactor func(spec []byte, text string) string

// Redact redacts the secrets of spec in a text.
func (r Redactor) Redact(spec []byte, text string) string {
	if r == nil {
		return text
	}
	return r(spec, text)
}
