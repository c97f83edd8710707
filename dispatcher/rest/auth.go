package rest

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/tokenfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// authenticator decides whether a request is allowed, and identifies the user.
type authenticator struct {
	cfg      Config
	required bool
	tokens   *tokenfile.Tokens // nil without a file
}

func newAuthenticator(cfg Config, log *slog.Logger) (a *authenticator, err error) {
	a = &authenticator{cfg: cfg, required: cfg.authenticates()}
	if cfg.Auth.TokenFile == "" {
		return a, nil
	}
	if a.tokens, err = tokenfile.Load(cfg.Auth.TokenFile, log); err != nil {
		return a, fmt.Errorf("rest: %w", err)
	}
	return a, nil
}

// TokenFileError returns why the server cannot use the current content of AuthConfig.TokenFile, or nil. Until
// the file is corrected, the old tokens stay valid.
func (s *Server) TokenFileError() error {
	err := s.auth.tokens.Err()
	if err == nil || errors.As(err, new(*fs.PathError)) {
		return err
	}
	return fmt.Errorf("rest: %w", err)
}

// caller is who has sent a request, according to its credentials.
type caller struct {
	user string   // owns the drivers that it submits; empty without credentials
	role fsm.Role // empty without credentials, unless they are not needed
	auth string   // the authentication method, for the audit log
}

// check returns nil if the request is allowed.
func (a *authenticator) check(x *exchange) *failure {
	nets := a.cfg.Auth
	var source netip.Addr
	if len(nets.AllowedNetworks) > 0 {
		source = sourceOf(x.r.RemoteAddr)
	}
	if len(nets.AllowedNetworks) > 0 && !within(source, nets.AllowedNetworks) {
		return &failure{
			status: http.StatusForbidden, outcome: notExecuted,
			message: "Requests from this network address are not allowed.",
		}
	}
	needed := x.requiredRole()
	if needed == rolePublic {
		return nil
	}
	if a.required {
		if decided, f := x.checkSecret(); decided {
			return f
		}
	}
	var f *failure
	if x.caller, f = a.identify(x); f == nil && x.role == "" {
		f = nets.checkHost(x.r)
	}
	if f != nil {
		return f
	}
	switch {
	case !a.required:
		x.role = fsm.RoleOperate
		return nil
	case x.role.Includes(needed), needed == fsm.RoleRead && !nets.Reads && !x.route.private:
		return nil
	case x.role != "":
		return &failure{
			status: http.StatusForbidden, outcome: notExecuted,
			message: fmt.Sprintf("This needs the role '%s', but '%s' has the role '%s'.", needed, x.user, x.role),
		}
	case x.route.spark && x.trusted():
		x.role, x.auth = fsm.RoleSubmit, "network"
		return nil
	}
	return x.unauthorized()
}

// identify returns who sent the request. A token takes precedence over a certificate, because sending it is a
// deliberate choice.
func (a *authenticator) identify(x *exchange) (caller, *failure) {
	name, secret, basic := x.r.BasicAuth()
	if !basic {
		secret = bearer(x.r)
	}
	if secret != "" {
		if user, ok := a.tokens.Find(secret, name); ok {
			return caller{user, fsm.RoleOperate, "token " + user}, nil
		}
		if c, f := x.callerByToken(name, secret); f != nil || c.role != "" {
			return c, f
		}
		x.badToken = a.required
	}
	if x.r.TLS != nil && len(x.r.TLS.VerifiedChains) > 0 {
		// It may have expired since the connection began.
		if c := x.r.TLS.VerifiedChains[0][0]; time.Now().Before(c.NotAfter) {
			return a.cfg.Auth.callerByCertificate(nameOf(c)), nil
		}
	}
	return caller{}, nil
}

// callerByToken returns the caller whose cluster token has this secret.
func (x *exchange) callerByToken(name, secret string) (caller, *failure) {
	tokens, unsupported := x.s.service.tokens.get()
	if unsupported != nil || !strings.HasPrefix(secret, api.TokenPrefix) {
		return caller{}, nil
	}
	t := tokens.Token(secret)
	if t == nil { // this node may just be lagging
		if f := x.admit(); f != nil {
			return caller{}, f
		}
		_, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
		x.releaseSlot()
		if err != nil {
			return caller{}, cannotDetermine("whether the token is valid", err)
		}
		t = tokens.Token(secret)
	}
	if t == nil || name != "" && name != t.Name && name != t.User {
		return caller{}, nil
	}
	return caller{cmp.Or(t.User, t.Name), fsm.Role(t.Role), "token " + t.Name}, nil
}

// callerByCertificate returns the caller whose certificate has this name.
func (c AuthConfig) callerByCertificate(name string) caller {
	role, listed := c.CertificateRoles[name]
	if !listed {
		role = c.CertificateRoles["*"]
	}
	if len(c.CertificateRoles) == 0 {
		role = fsm.RoleOperate
	}
	if role == "" || name == "" {
		return caller{}
	}
	return caller{name, role, "certificate"}
}

// nameOf returns the common name of a certificate or, since many have none, its first
// other name.
func nameOf(c *x509.Certificate) string {
	names := slices.Concat([]string{c.Subject.CommonName}, c.DNSNames, c.EmailAddresses)
	for _, u := range c.URIs {
		names = append(names, u.String())
	}
	return cmp.Or(names...)
}

// checkHost refuses requests to a host name that is not one of this node's.
//
// Anybody can point a DNS name at this node and open a web page under that name.
// To a browser, page and node then have the same origin, so the page can do
// whatever the browser's user can (DNS rebinding). Only the Host header gives it
// away. Such a page has no credentials, so requests with valid ones may use any name.
func (c AuthConfig) checkHost(r *http.Request) *failure {
	name := hostName(r.Host)
	_, err := netip.ParseAddr(name)
	if name == "" || name == "localhost" || err == nil {
		return nil
	}
	if slices.ContainsFunc(c.HostNames, func(known string) bool { return hostName(known) == name }) {
		return nil
	}
	return &failure{
		status: http.StatusForbidden, outcome: notExecuted,
		message: "This node does not accept the host name '" + wording.Truncate(name) + "'. If the name is right, start the node with " +
			"'--allow-host " + wording.Truncate(name) + "', or use its IP address.",
	}
}

// hostName returns the host in a Host header in the form in which names are compared.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// trusted reports whether the client may submit and kill drivers because of its network, without credentials.
func (x *exchange) trusted() bool {
	return x.r.Header.Get("Authorization") == "" && within(sourceOf(x.r.RemoteAddr), x.s.auth.cfg.Auth.TrustedNetworks)
}

// searcher returns the caller of a read, with the role in which they could kill a driver.
func (x *exchange) searcher() query.Caller {
	if x.role == "" && x.trusted() {
		return query.Caller{Role: fsm.RoleSubmit}
	}
	return query.Caller{User: x.user, Role: x.role}
}

// requireLogin refuses a client that was let in only because reads need no credentials.
func (x *exchange) requireLogin() *failure {
	if x.role != "" || x.auth == byApplication {
		return nil
	}
	return x.unauthorized()
}

// unauthorized asks the client for valid credentials.
func (x *exchange) unauthorized() *failure {
	f := &failure{
		status: http.StatusUnauthorized, outcome: notExecuted,
		message: "Authentication is required: send a token of this server as 'Authorization: Bearer <token>' " +
			"or as a Basic password, or use a client certificate where those are accepted.",
	}
	if x.route == pagesRoute || x.route == loginRoute {
		f.message = "Authentication is required: load this page again, and enter a token as the password."
	}
	if x.r.Header.Get("Authorization") != "" {
		f.message = "The token is wrong, has expired or was revoked."
	}
	return f
}

// reauthenticate returns nil if a streaming response may continue. For example, the token may have been revoked
// since the response began.
func (x *exchange) reauthenticate() *failure {
	again := &exchange{s: x.s, w: x.w, r: x.r, route: x.route, arg: x.arg, executor: x.executor}
	f := x.s.auth.check(again)
	if f != nil {
		again.auditToken(f)
	}
	return f
}

func bearer(r *http.Request) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

func sourceOf(remote string) netip.Addr {
	ap, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap().WithZone("")
}

func within(a netip.Addr, networks []netip.Prefix) bool {
	for _, n := range networks {
		if n.Contains(a) {
			return true
		}
	}
	return false
}
