package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/refusal"
)

// Exit codes of the program. Scripts rely on them to decide whether it is safe to repeat a command.
const (
	ExitOK          = 0
	ExitFailed      = 1 // the request, or the driver that was waited for, has failed
	ExitUsage       = 2 // usage error; no request was sent
	ExitUnavailable = 3 // no server or no leader; nothing was done
	ExitUnknown     = 4 // the outcome is unknown, or only a part was done
)

// exitError is an error that sets the exit code of the program. If err is nil, Run exits without printing anything.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return fmt.Sprint(e.err) }

func (e *exitError) Unwrap() error { return e.err }

// WithExitCode returns an error that wraps err and ends the program with the given code. err may be nil if the command
// has already printed everything.
func WithExitCode(code int, err error) error { return &exitError{code, err} }

// ExitCode returns the code with which err ends the program. It is ExitFailed for an error that has no code of its own,
// and ExitOK for nil.
func ExitCode(err error) int {
	if exit, ok := errors.AsType[*exitError](err); ok {
		return exit.code
	}
	if err != nil {
		return ExitFailed
	}
	return ExitOK
}

// UsageError formats an error about the command line, which ends the program with ExitUsage.
func UsageError(format string, args ...any) error {
	return &exitError{ExitUsage, fmt.Errorf(format, args...)}
}

// JoinErrors is like errors.Join, but the result has the exit code of the first error that has one.
func JoinErrors(errs ...error) error {
	err := errors.Join(errs...)
	if first, ok := errors.AsType[*exitError](err); ok {
		return &exitError{first.code, err}
	}
	return err
}

// Explain adds advice and an exit code to an error of package client. An error that already has an exit code keeps it.
// Explain returns nil if err is nil.
func Explain(err error) error {
	if text := adviceFor(err); text != "" {
		err = fmt.Errorf("%w\n%s", err, text)
	}
	switch {
	case err == nil, errors.As(err, new(*exitError)):
		return err
	case errors.Is(err, client.ErrOutcomeUnknown):
		return WithExitCode(ExitUnknown, err)
	case errors.Is(err, client.ErrUnavailable):
		return WithExitCode(ExitUnavailable, err)
	}
	return err
}

// IsNotFound reports whether err means that the subject of a request does not exist. That excludes the 404 of a node
// that is too old to offer the request.
func IsNotFound(err error) bool {
	return errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrNotOffered)
}

// missingCAAdvice is the advice for errors that suggest a missing --ca.
const missingCAAdvice = "pass the servers' CA with --ca FILE, such as ca.pem of 'ha-dispatcher tls create'"

// maxDriversAdvice covers both ways of counting, because the refusal has Spark's text, which does not say which one applies.
const maxDriversAdvice = "wait until the queue is shorter ('ha-dispatcher list --state QUEUED'), " +
	"or raise spark.mesos.maxDrivers on the nodes\n" +
	"if 'ha-dispatcher cluster health' counts launched drivers instead, wait until some of those have ended"

// remedies maps the servers' refusals to advice. adviceFor tries them in no particular order.
var remedies = map[refusal.Kind]string{
	refusal.NoCredentials: "pass your token with --token-file FILE",
	refusal.QueueFull:     maxDriversAdvice,
	refusal.NotReady:      "'ha-dispatcher cluster health' says why",
	refusal.UnknownApp:    "'ha-dispatcher apps' lists them",
	refusal.UnknownMember: "'ha-dispatcher cluster members' lists them",
	refusal.UnknownToken:  "'ha-dispatcher token list' lists them",
	refusal.NoLeader:      "'list', 'status', 'logs' and 'apps' work without a leader if you add --stale",
}

// adviceFor returns a hint on how to fix a client error, or "".
func adviceFor(err error) string {
	if apiErr, ok := errors.AsType[*client.APIError](err); ok {
		if apiErr.Is(refusal.HeldBack) {
			return "'ha-dispatcher queue list' and 'ha-dispatcher user list' show the limits and what they hold back"
		}
		for kind, remedy := range remedies {
			if apiErr.Is(kind) {
				return remedy
			}
		}
		if strings.Contains(apiErr.Message, "HTTP request to an HTTPS server") { // from net/http
			return missingCAAdvice
		}
	}
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return missingCAAdvice
	case errors.As(err, new(x509.HostnameError)):
		return "use a name in the certificate, or add this one with 'ha-dispatcher tls create NODE=HOST,HOST'"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "the server does not use HTTPS: pass --server http://…"
	}
	return ""
}
