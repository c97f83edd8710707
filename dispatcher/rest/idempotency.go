package rest

import (
	"crypto/sha256"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
)

// Apply recognizes a repeated command, and returns its first result. For some requests, that is not enough: the handler
// first reads something that the command then removes, such as the schedule to delete. Such a handler calls keepAnswer before
// its command, and replayed after each read that it relies on.

const headerReplayed = "Idempotency-Replayed"

// idempotencyKey returns the header of that name, or "".
func (x *exchange) idempotencyKey() (string, *failure) {
	const maxKeyLength = 255
	values := x.r.Header["Idempotency-Key"]
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(values) > 1 || key == "" || len(key) > maxKeyLength {
		return "", badRequest("Idempotency-Key must be sent once and have 1 to %d characters", maxKeyLength)
	}
	for i := range len(key) {
		if key[i] < ' ' || key[i] > '~' {
			return "", badRequest("Idempotency-Key must be printable ASCII")
		}
	}
	return key, nil
}

// keyOfUser scopes an idempotency key to the user, because anyone who reuses a key gets the original response.
func (x *exchange) keyOfUser(key string) (string, *failure) {
	if keysByUser := x.s.cfg.KeysByUser; keysByUser != nil && !keysByUser() {
		// This node may just be lagging. If it used a different key, a retry would count as a new request.
		if _, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable); err != nil {
			return "", cannotDetermine("whether it is a retry", err)
		}
		if !keysByUser() {
			return key, nil
		}
	}
	return x.user + "\x00" + key, nil
}

// traceCommand lets the exchange see the command that is written for a request with an idempotency key.
func (x *exchange) traceCommand(key string) {
	x.key = key
	x.r = x.r.WithContext(propose.WithTrace(x.r.Context(), &x.command))
}

// repeated reports whether the request's command had been executed before.
func (x *exchange) repeated() bool { return x.command.Result.GetRepeatedRequest() }

func (x *exchange) answerID() []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %s %s %x", x.key, x.r.Method, x.route.name, x.arg))
	return sum[:16]
}

// keepAnswer has the cluster keep the result of the request's command, and a draft of the response, for the route's replay.
func (x *exchange) keepAnswer(draft []byte) {
	x.command.Response = &fsmpb.Answer{Id: x.answerID(), Draft: draft}
}

// replayed reports whether the request is a repetition whose answer is kept. If so, it has responded.
func (x *exchange) replayed() bool {
	var first *fsmpb.Answer
	switch {
	case x.key == "" || x.route.replay == nil:
	case x.repeated():
		first = x.command.Result.FirstAnswer
	case x.command.Result == nil:
		if v, err := x.s.service.View(x.r.Context(), dispatcher.Stale); err == nil { // at least as new as the handler's reads
			first = v.Answer(x.answerID())
		}
	}
	if first == nil {
		return false
	}
	x.w.Header().Set(headerReplayed, "true")
	x.route.replay(x, first)
	return true
}
