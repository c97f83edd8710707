package rest

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// Without authentication, every client is an operator. So unless AuthConfig.AllowUnauthenticated is set, a server listens only
// on loopback, and there it serves only the Unix users who could read its data anyway: its own, and root.

// peerKey is the context key of a connection's func() error, which returns the result of netutil.CheckPeerUser.
type peerKey struct{}

// servesOwnUser reports whether the server is only for its own Unix user and root.
func (a *authenticator) servesOwnUser() bool { return !a.required && !a.cfg.Auth.AllowUnauthenticated }

// withPeer is the ConnContext of the HTTP servers. The kernel is asked once for each connection, when a request needs it.
func (a *authenticator) withPeer(ctx context.Context, c net.Conn) context.Context {
	if !a.servesOwnUser() {
		return ctx
	}
	if encrypted, ok := c.(*tls.Conn); ok {
		c = encrypted.NetConn()
	}
	return context.WithValue(ctx, peerKey{}, sync.OnceValue(func() error { return netutil.CheckPeerUser(c) }))
}

// checkPeer refuses a request from a Unix user whom the server does not serve.
func checkPeer(r *http.Request) *failure {
	check, restricted := r.Context().Value(peerKey{}).(func() error)
	if !restricted || check() == nil {
		return nil
	}
	return refuse(http.StatusForbidden, "This node has no authentication, so it serves only its own Unix user and root, but "+
		check().Error()+". Run the client as the node's user, or start the node with --auth-tokens.")
}
