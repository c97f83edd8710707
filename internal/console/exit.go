// Package console has what the command lines of ha-dispatcher and of services have in common: exit codes, tables, JSON,
// text that is safe for a terminal, and errors that name the settings at fault.
package console

import (
	"errors"
	"fmt"
)

// Exit codes. Scripts rely on them to decide whether it is safe to repeat a command.
const (
	ExitOK          = 0
	ExitFailed      = 1 // the command has failed or found a problem
	ExitUsage       = 2 // the flags or arguments are wrong, and nothing was done
	ExitUnavailable = 3 // no server or no leader; nothing was done
	ExitUnknown     = 4 // the outcome is unknown, or only a part was done
)

// ExitError is an error with an exit code.
type ExitError struct {
	code int
	err  error
}

func (e ExitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e ExitError) Unwrap() error { return e.err }

// WithExitCode returns an error that wraps err and ends the program with the given code. err may be nil if the command
// has already printed everything. The result then has no text.
func WithExitCode(code int, err error) error { return ExitError{code, err} }

// Usagef formats an error with the code ExitUsage.
func Usagef(format string, args ...any) error {
	return ExitError{ExitUsage, fmt.Errorf(format, args...)}
}

// EmptyFlag returns the usage error for a flag or a property whose value is empty.
func EmptyFlag(flag string) error {
	return Usagef("%s is empty. Is a variable unset? Give it a value, or leave it out", flag)
}

// SwallowedFlag returns the usage error for a flag that would take the flag next as its value. next must be only the name,
// because the rest of the word may be a secret.
func SwallowedFlag(flag, next string) error {
	return Usagef("%[1]s has no value: it is followed by %[2]s. Is a variable unset? If that is the value, write %[1]s=VALUE", flag, next)
}

// ExitCode returns the first exit code in err. It is ExitFailed for an error that has none, and ExitOK for nil.
func ExitCode(err error) int {
	if exit, ok := errors.AsType[ExitError](err); ok {
		return exit.code
	}
	if err != nil {
		return ExitFailed
	}
	return ExitOK
}
