package rest

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// This file limits the rate of the audit lines for requests that change nothing.

// accessAudit holds the rate limiters for the audit lines of requests that change nothing. Each kind of line has its
// own, so that neither a stranger's failures nor the agents' routine downloads can hide a user's download.
type accessAudit struct {
	downloads, fetches, refusedDownloads, rejectedTokens *auditLimiter
}

func newAccessAudit(log *slog.Logger) accessAudit {
	newLimiter := func(kind string, perSecond rate.Limit, burst int) *auditLimiter {
		return &auditLimiter{kind: kind, log: log, limiter: rate.NewLimiter(perSecond, burst)}
	}
	return accessAudit{
		downloads:        newLimiter("download", 10, 1000),
		fetches:          newLimiter("fetch", 10, 1000),
		refusedDownloads: newLimiter("refused_download", 1, 100),
		rejectedTokens:   newLimiter("rejected_token", 1, 100),
	}
}

// close reports the lines that were omitted since the latest summaries.
func (a accessAudit) close() {
	for _, l := range []*auditLimiter{a.downloads, a.fetches, a.refusedDownloads, a.rejectedTokens} {
		l.close()
	}
}

// summaryDelay is the time from the first omitted line to the line that counts it.
const summaryDelay = 10 * time.Second

// auditLimiter bounds the rate of one kind of audit line, and logs how many it has omitted.
type auditLimiter struct {
	kind    string
	log     *slog.Logger
	limiter *rate.Limiter

	mu      sync.Mutex  // guards the fields below
	omitted int         // lines omitted since the latest summary
	summary *time.Timer // nil unless a summary is due
	closed  bool        // no further summary is scheduled
}

// allow reports whether a line may be written, and counts it if not.
func (l *auditLimiter) allow() bool {
	if l.limiter.Allow() {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.omitted++
	if l.summary == nil && !l.closed {
		l.summary = time.AfterFunc(summaryDelay, l.summarize)
	}
	return false
}

// summarize logs how many lines were omitted since the previous summary, if any were.
func (l *auditLimiter) summarize() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.summary != nil {
		l.summary.Stop()
		l.summary = nil
	}
	if l.omitted > 0 {
		l.log.Info(accessMessage, "kind", "omitted", "of", l.kind, "lines", l.omitted)
		l.omitted = 0
	}
}

// close logs the pending summary at once, and prevents further timers.
func (l *auditLimiter) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.summarize()
}
