package apphost

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// ErrNotFound means that no application has this id. Applications that have ended are eventually
// forgotten.
var ErrNotFound error = &fsm.RefusedError{Code: fsm.CodeNotFound, Message: "no such application"}

// InvalidError names an invalid field or property of an application or a request, and gives the
// reason. It never contains a secret. errors.As also matches it as a *fsm.RefusedError with
// CodeMalformed.
type InvalidError struct{ Field, Message string }

// Error returns the message.
func (e *InvalidError) Error() string { return e.Message }

// Unwrap returns a *fsm.RefusedError with CodeMalformed and the same message.
func (e *InvalidError) Unwrap() error {
	return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: e.Message}
}

// invalid returns an *InvalidError for a field of a request.
func invalid(field, format string, args ...any) error {
	return &InvalidError{Field: field, Message: fmt.Sprintf(format, args...)}
}

// invalidProperty returns an *InvalidError for a Spark property.
func invalidProperty(key, reason string) *InvalidError {
	return &InvalidError{key, key + ": " + reason}
}

// invalidFrom converts an error from a parser or from the backend, which may join several, into one *InvalidError. The
// result has all messages, and the field of the first error. An error that names no field is attributed to field.
// invalidFrom returns nil for nil.
func invalidFrom(err error, field string) error {
	if err == nil {
		return nil
	}
	out := &InvalidError{}
	for _, e := range flatten(err) {
		converted := toInvalidError(e, field)
		if out.Field == "" {
			*out = *converted
		} else {
			out.Message += "; " + converted.Message
		}
	}
	return out
}

// flatten returns the errors that err joins, at any depth, or err itself if it joins none.
func flatten(err error) (all []error) {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	for _, e := range joined.Unwrap() {
		all = append(all, flatten(e)...)
	}
	return all
}

// toInvalidError converts a single error for invalidFrom. It redacts the value of a secret property.
func toInvalidError(err error, field string) *InvalidError {
	if hostErr, ok := errors.AsType[*InvalidError](err); ok {
		return hostErr
	}
	if valueErr, ok := errors.AsType[*sparkconf.ValueError](err); ok {
		return invalidProperty(valueErr.Key, valueErr.Reason())
	}
	if backendErr, ok := errors.AsType[*backend.InvalidError](err); ok {
		key, reason := cmp.Or(backendErr.Key, field), backendErr.Reason
		if backendErr.Value != "" {
			reason = fmt.Sprintf("%q: %s", redact.Value(redact.DefaultPattern, backendErr.Key, backendErr.Value), reason)
		}
		if name := requestFields[key]; name != "" {
			return &InvalidError{name, "'" + name + "': " + reason}
		}
		return invalidProperty(key, reason)
	}
	return invalidProperty(field, err.Error())
}

// requestFields maps the keys in the backend's errors to the request fields that clients set them with.
var requestFields = map[string]string{
	"DriverURL": "driverUrl", sparkconf.AppName.Name: "name", sparkconf.ExecutorHome.Name: "sparkHome",
	"Profile.ID": "totals.profile", "Profile.Cores": "totals.cores", "Profile.OverheadMiB": "totals.overheadMiB",
}
