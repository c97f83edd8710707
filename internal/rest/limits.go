package rest

import (
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
)

// This file applies the limits of package httplimit, which keep one client from using up the server.

// acquireStream takes a slot of l for a streaming response, or fails with status 429. streamKind names such streams in the
// error message. Unless it fails, the caller must call release when the stream has ended.
func (x *exchange) acquireStream(l *httplimit.Limiter, streamKind string) (release func(), f *failure) {
	r := x.requester()
	if !l.TryAcquire(r, 1) {
		return nil, &failure{
			status: http.StatusTooManyRequests, outcome: notExecuted, retryAfter: "5",
			message: "Too many " + streamKind + " are open at this node, in total or for this client: close some, or try again shortly.",
		}
	}
	x.memory.Release() // a stream may last for days, and would keep large requests out
	return func() { l.Release(r, 1) }, nil
}

// requester returns the client to charge for the request, as far as it has been authenticated.
func (x *exchange) requester() httplimit.Client {
	switch {
	case x.user != "":
		return httplimit.Client{Kind: "user", Name: x.user}
	case x.authMethod == authApplication:
		return httplimit.Client{Kind: authApplication, Name: x.target}
	}
	anonymous := x.srv.auth.required && x.authMethod == ""
	return httplimit.Client{Kind: "address", Name: httplimit.AddressKey(x.r.RemoteAddr), Anonymous: anonymous}
}

// admitUnless admits the request, unless an earlier check has failed with f. If it returns false, it has sent the error
// response.
func (x *exchange) admitUnless(f *failure) (ok bool) {
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
	}
	return f == nil
}
