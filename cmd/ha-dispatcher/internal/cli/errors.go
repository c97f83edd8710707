package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
)

// The exit codes of the program, which package console describes.
const (
	ExitOK          = console.ExitOK
	ExitFailed      = console.ExitFailed // also if the driver that was waited for has failed
	ExitUsage       = console.ExitUsage
	ExitUnavailable = console.ExitUnavailable
	ExitUnknown     = console.ExitUnknown
)

// WithExitCode is console.WithExitCode.
func WithExitCode(code int, err error) error { return console.WithExitCode(code, err) }

// ExitCode is console.ExitCode.
func ExitCode(err error) int { return console.ExitCode(err) }

// UsageError is console.Usagef.
func UsageError(format string, args ...any) error { return console.Usagef(format, args...) }

// Explain adds advice and an exit code to an error of package client. It returns nil, and an error that already has an exit
// code, unchanged.
func Explain(err error) error {
	if errors.As(err, new(console.ExitError)) {
		return err
	}
	if text := adviceFor(err); text != "" {
		err = fmt.Errorf("%w\n%s", err, text)
	}
	switch {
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
