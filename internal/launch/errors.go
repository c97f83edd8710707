package launch

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// InvalidError is the reason why a submission can never be launched.
type InvalidError struct {
	// Key is the invalid Spark property, or the field of the submission
	// ("appResource", "appArgs", "environmentVariables").
	Key string
	// Value is the invalid value. It may be a secret: Error redacts it if its
	// key or text looks like one, and other code that prints it must do the
	// same.
	Value string
	// Reason says what is wrong and what would be valid.
	Reason string
}

// Error returns the key, the reason and the value, without the secrets that the default pattern finds in them.
func (e *InvalidError) Error() string {
	reason := redact.Text(redact.DefaultPattern, e.Reason)
	if e.Value == "" {
		return e.Key + ": " + reason
	}
	return fmt.Sprintf("%s: %s (got %q)", e.Key, reason, redact.Value(redact.DefaultPattern, e.Key, e.Value))
}

// Warning describes a problem that does not prevent a submission from being accepted.
type Warning struct {
	Key  string // the property or the field of the submission that it is about
	Text string
}

// String returns the key and the text, without the secrets that the default pattern finds in the text.
func (w Warning) String() string {
	if w == agentsSparkWarning { // the most common warning has nothing to redact
		return agentsSparkText
	}
	return w.Key + ": " + redact.Text(redact.DefaultPattern, w.Text)
}

// asInvalid converts an error of another package to an *InvalidError, and nil to nil. key is used if the error does not
// name a property itself.
func asInvalid(err error, key string) error {
	var (
		ie *InvalidError
		ve *sparkconf.ValueError
		pe *mesosutil.ParseError
	)
	switch {
	case err == nil:
		return nil
	case errors.As(err, &ie):
		return ie
	case errors.As(err, &ve):
		return &InvalidError{Key: ve.Key, Value: ve.Value, Reason: "expected " + ve.Allowed}
	case errors.As(err, &pe):
		key = cmp.Or(pe.Key, key)
		return &InvalidError{Key: key, Value: pe.Item, Reason: (&mesosutil.ParseError{Kind: pe.Kind, Reason: pe.Reason}).Error()}
	}
	return &InvalidError{Key: key, Reason: err.Error()}
}
