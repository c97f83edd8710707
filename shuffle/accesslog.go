package shuffle

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
)

// accessLog logs a sample of the RPCs and fully fetched streams. It also logs failures, with a rate limit so that
// neither a busy service nor a hostile client can fill the disk. It is safe for concurrent use.
type accessLog struct {
	log         *slog.Logger
	sampleEvery int64         // one in this many requests is logged; 0 logs none
	seen        atomic.Int64  // RPCs and streams so far
	limiter     *rate.Limiter // limits the rate of logged failures
	dropped     atomic.Int64  // failures suppressed since the last one that was logged
}

// Limits on the logging of failures.
const (
	failuresPerSecond = 10
	failureBurst      = 100
	maxLoggedError    = 500 // bytes of an error's text, which may quote the client's input
)

func newAccessLog(log *slog.Logger, every int) *accessLog {
	return &accessLog{log: log, sampleEvery: int64(every), limiter: rate.NewLimiter(failuresPerSecond, failureBurst)}
}

// sample counts a request, and reports whether it is to be logged.
func (a *accessLog) sample() bool { return a.sampleEvery > 0 && a.seen.Add(1)%a.sampleEvery == 0 }

// logRPC logs a handled RPC if it is sampled.
func (a *accessLog) logRPC(c *conn, m shufflewire.Message, took time.Duration, err error) {
	if a.sample() {
		a.log.Info("shuffle access", "request", m.Tag().String(), "remote", c.remote, "client", c.appID, "took", took, "ok", err == nil)
	}
}

// logStream logs a stream whose last chunk has been requested, if it is sampled.
func (a *accessLog) logStream(c *conn, id int64, s *stream) {
	if a.sample() {
		a.log.Info("shuffle access", "request", "stream", "remote", c.remote, "client", c.appID, "app", s.app, "executor", s.exec,
			"stream", id, "blocks", s.total, "bytes", s.sentBytes)
	}
}

// logFailure logs a warning, unless the rate limit is exceeded. The warning includes the number of failures that were
// suppressed since the previous one.
func (a *accessLog) logFailure(text string, args ...any) {
	if !a.limiter.Allow() {
		a.dropped.Add(1)
		return
	}
	if n := a.dropped.Swap(0); n > 0 {
		args = append(args, "failures_not_logged", n)
	}
	a.log.Warn(text, args...)
}

// recordRequestFailure counts and logs a request of the given kind that has failed.
func (s *Service) recordRequestFailure(c *conn, kind string, err error) {
	s.metrics.failures.WithLabelValues(kind).Inc()
	s.accessLog.logFailure("shuffle request failed", "request", kind, "remote", c.remote, "client", c.appID, "err", truncateError(err))
}

// recordConnFailure counts and logs a connection that has ended with an error.
func (s *Service) recordConnFailure(c *conn, err error) {
	s.metrics.failures.WithLabelValues("connection").Inc()
	s.accessLog.logFailure("shuffle connection closed", "remote", c.remote, "client", c.appID, "err", truncateError(err))
}

// truncateError returns the text of err, cut off after maxLoggedError bytes.
func truncateError(err error) string {
	text := err.Error()
	if len(text) > maxLoggedError {
		text = text[:maxLoggedError] + "…"
	}
	return text
}
