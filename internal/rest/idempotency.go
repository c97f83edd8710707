package rest

import (
	"crypto/sha256"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
)

// A client makes a request safe to retry by sending an Idempotency-Key. The state machine then recognizes the repeated
// command, and returns its first result instead of executing it again.
//
// For some requests, that is not enough: the handler first reads something that the command then removes, such as the
// schedule to delete, so a retry would fail before it reaches the log. Such a handler calls cacheResponse before it
// proposes its command, and tryReplay after each read that it relies on. tryReplay passes the cached response, an
// fsmpb.Answer in the replicated state, to the route's replay function.

// headerReplayed is the response header that tells the client that it got the response to an earlier request.
const headerReplayed = "Idempotency-Replayed"

// idempotencyKey returns the validated Idempotency-Key header, or "" if there is none.
func (x *exchange) idempotencyKey() (string, *failure) {
	values := x.r.Header["Idempotency-Key"]
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(values) > 1 || key == "" {
		return "", badRequest("Idempotency-Key must be sent once and have 1 to %d characters", propose.MaxKeyLength)
	}
	if err := propose.CheckKey(key); err != nil {
		return "", badRequest("Idempotency-Key %v", err)
	}
	return key, nil
}

// isRepeated reports whether the state machine has recognized the request's command as one that it had executed before.
func (x *exchange) isRepeated() bool { return x.trace.Result.GetRepeatedRequest() }

// cachedResponseID returns the id under which the response is cached. It covers the method, the route and the target as
// well as the key, so a key that is reused for another route or target finds nothing.
func (x *exchange) cachedResponseID() []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %s %s %x", x.scopedKey, x.r.Method, x.route.name, x.target))
	return sum[:16]
}

// cacheResponse has the state machine keep the result of the request's command, if that succeeds, together with draft.
// draft is whatever else is needed to rebuild the response, and may be nil. Without an idempotency key, this has no
// effect.
func (x *exchange) cacheResponse(draft []byte) {
	x.trace.Response = &fsmpb.Answer{Id: x.cachedResponseID(), Draft: draft}
}

// tryReplay sends the cached response if the request is a retry and there is one. It reports whether it has responded.
func (x *exchange) tryReplay() bool {
	var cached *fsmpb.Answer
	switch {
	case x.scopedKey == "" || x.route.replay == nil:
	case x.isRepeated(): // the command was proposed, and its result carries the cached response
		cached = x.trace.Result.FirstAnswer
	case x.trace.Result == nil: // no command has been applied for this request
		// Even a stale view is at least as new as the handler's earlier reads.
		if v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale); err == nil {
			cached = v.Answer(x.cachedResponseID())
		}
	}
	if cached == nil {
		return false
	}
	x.w.Header().Set(headerReplayed, "true")
	x.route.replay(x, cached)
	return true
}
