package errs

import "errors"

// Refusal is an error that a program has declared; see remote.NewRefusal.
type Refusal struct {
	code, text string
	status     int
}

// NewRefusal returns a refusal. status is 0 for one that a client has received. A service that passes that on doesn't adopt
// the other service's code.
func NewRefusal(status int, code, text string) *Refusal { return &Refusal{code, text, status} }

// Error returns the text.
func (r *Refusal) Error() string { return r.text }

// Code returns the code that the refusal was declared with.
func (r *Refusal) Code() string { return r.code }

// Is reports whether target is a refusal with the same code.
func (r *Refusal) Is(target error) bool {
	other, ok := target.(*Refusal)
	return ok && other.code == r.code
}

// RefusalIn returns the code and the HTTP status of the first Refusal in the chain of err. Without one, the code is empty.
func RefusalIn(err error) (code string, status int) {
	defer func() { _ = recover() }() // the chain may hold a nil pointer, whose Unwrap panics
	if r, _ := errors.AsType[*Refusal](err); r != nil && r.status != 0 {
		return r.code, r.status
	}
	return "", 0
}

// MatchesByText reports whether an error of a program that has come from another process is compared with target by its texts.
// Codes decide instead if both have one. own is the error's refusal, or nil.
func MatchesByText(own *Refusal, target error) bool {
	_, declared := target.(*Refusal) //nolint:errorlint // errors.Is never unwraps its target
	return own == nil || !declared
}
