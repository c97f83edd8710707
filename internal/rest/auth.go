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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// A client can authenticate with a token from the token file, a cluster token from the replicated state, or a client
// certificate. Drivers use their own secrets; see auth_secrets.go. Each of these yields a caller, whose role must
// include the one that the route requires. Without credentials, a client can use Spark's protocol from a trusted
// network, and can read if AuthConfig.AnonymousReads is set.

// authenticator decides whether a request is allowed, and identifies the user.
type authenticator struct {
	cfg           Config
	required      bool             // a token file or a client CA is configured; otherwise, every client that checkPeer admits is an operator
	tokens        *textfile.Tokens // nil without a token file
	metricsTokens *textfile.Tokens // accepted only for metricsRoute; may be nil
}

// newAuthenticator returns the authenticator for cfg, and loads its token files.
func newAuthenticator(cfg Config, log *slog.Logger) (*authenticator, error) {
	tokens, err := loadTokens(cfg.Auth.TokenFile, log)
	metricsTokens, metricsErr := loadTokens(cfg.Auth.MetricsTokenFile, log)
	return &authenticator{cfg: cfg, required: cfg.Authenticates(), tokens: tokens, metricsTokens: metricsTokens},
		errors.Join(console.BlameSettings(err, "auth-tokens"), console.BlameSettings(metricsErr, sparkconf.MetricsTokenFile.Name))
}

// loadTokens loads a token file. It returns nil if path is empty.
func loadTokens(path string, log *slog.Logger) (tokens *textfile.Tokens, err error) {
	if path == "" {
		return nil, nil
	}
	if tokens, err = textfile.LoadTokens(path, log); err != nil {
		return nil, fmt.Errorf("rest: %w", err)
	}
	return tokens, nil
}

// TokenFileError returns why the server cannot use the current content of a token file of its AuthConfig, or nil.
// Until the file is corrected, the old tokens stay valid.
func (s *Server) TokenFileError(path string) error {
	tokens := s.auth.tokens
	if path != s.cfg.Auth.TokenFile {
		tokens = s.auth.metricsTokens
	}
	err := tokens.Err()
	if err == nil || errors.As(err, new(*fs.PathError)) {
		return err
	}
	return fmt.Errorf("rest: %w", err)
}

// caller identifies the sender of a request, according to its credentials.
type caller struct {
	user       string   // owns the drivers that it submits; empty without credentials
	role       fsm.Role // empty without credentials, unless they are not needed
	authMethod string   // how the caller was authenticated, for the audit log; see also authApplication
}

// check authenticates the request, stores its sender in x.caller, and returns nil if the route allows that sender.
func (a *authenticator) check(x *exchange) *failure {
	cfg := a.cfg.Auth
	if len(cfg.AllowedNetworks) > 0 && !inNetworks(remoteIP(x.r.RemoteAddr), cfg.AllowedNetworks) {
		return refuse(http.StatusForbidden, "Requests from this network address are not allowed.")
	}
	requiredRole := x.requiredRole()
	if requiredRole == rolePublic {
		return nil
	}
	// Even without authentication, another Unix user's job needs its secret, and so does a private application to see itself.
	otherUser := checkPeer(x.r)
	if a.required || otherUser != nil || (bearerToken(x.r) != "" && x.srv.service.hasPrivateQueue(x.r.Context())) {
		if decided, f := x.checkSecret(); decided {
			return f
		}
	}
	if otherUser != nil {
		return otherUser
	}
	var f *failure
	if x.caller, f = a.identify(x); f == nil && x.role == "" {
		f = cfg.checkHost(x.r)
	}
	if f != nil {
		return f
	}
	anonymousRead := requiredRole == fsm.RoleRead && cfg.AnonymousReads && !x.route.private && !x.mustRejectToken()
	switch {
	case !a.required:
		x.unverified = !x.role.Includes(fsm.RoleOperate)
		x.role = fsm.RoleOperate
		return nil
	case x.role.Includes(requiredRole), anonymousRead:
		return nil
	case x.role != "":
		return refuse(http.StatusForbidden,
			fmt.Sprintf("This needs the role '%s', but '%s' has the role '%s'.", requiredRole, x.user, x.role))
	case x.route.spark && x.fromTrustedNetwork(): // spark-submit cannot send credentials
		x.role, x.authMethod = fsm.RoleSubmit, "network"
		return nil
	}
	return x.unauthorized()
}

// identify returns the sender of the request, or the zero caller if it has no valid credentials. A token takes
// precedence over a certificate, because sending it is a deliberate choice. An invalid token is not a failure here: it
// is recorded in x.badToken, and the request continues as if it had none; see mustRejectToken.
func (a *authenticator) identify(x *exchange) (caller, *failure) {
	name, secret, basic := x.r.BasicAuth() // the token says who it is, so any name will do
	secret = strings.TrimSpace(secret)     // it may have been pasted
	if !basic {
		secret = bearerToken(x.r)
	}
	if secret != "" {
		if user, ok := a.metricsTokens.Find(secret, name); ok && x.route == metricsRoute {
			return caller{user, fsm.RoleRead, "token " + user}, nil
		}
		if user, ok := a.tokens.Find(secret, name); ok {
			return caller{user, fsm.RoleOperate, "token " + user}, nil
		}
		if c, f := x.callerByToken(secret); f != nil || c.role != "" {
			return c, f
		}
		x.badToken = a.required
	}
	if x.r.TLS != nil && len(x.r.TLS.VerifiedChains) > 0 {
		// The certificate may have expired since the handshake.
		if c := x.r.TLS.VerifiedChains[0][0]; time.Now().Before(c.NotAfter) {
			return a.cfg.Auth.callerByCertificate(certificateName(c)), nil
		}
	}
	return caller{}, nil
}

// callerByToken returns the caller whose cluster token has this secret, or the zero caller.
func (x *exchange) callerByToken(secret string) (caller, *failure) {
	if !strings.HasPrefix(secret, api.TokenPrefix) {
		return caller{}, nil
	}
	t := x.srv.service.Token(secret)
	if t == nil {
		// The token may be newer than this node's state. A linearizable read makes the node catch up.
		if f := x.admit(); f != nil {
			return caller{}, f
		}
		_, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
		x.releaseSlot()
		if err != nil {
			return caller{}, cannotDetermine("whether the token is valid", err)
		}
		t = x.srv.service.Token(secret)
	}
	if t == nil {
		return caller{}, nil
	}
	return caller{cmp.Or(t.User, t.Name), fsm.Role(t.Role), "token " + t.Name}, nil
}

// callerByCertificate returns the caller whose certificate has this name, or the zero caller if the name is empty or
// CertificateRoles gives it no role.
func (c AuthConfig) callerByCertificate(name string) caller {
	role, listed := c.CertificateRoles[name]
	if !listed {
		role = c.CertificateRoles["*"]
	}
	if role == "" || name == "" {
		return caller{}
	}
	return caller{name, role, "certificate"}
}

// certificateName returns the common name of a certificate or, since many have none, its first subject alternative
// name.
func certificateName(c *x509.Certificate) string {
	names := slices.Concat([]string{c.Subject.CommonName}, c.DNSNames, c.EmailAddresses)
	for _, u := range c.URIs {
		names = append(names, u.String())
	}
	return cmp.Or(names...)
}

// checkHost rejects requests to a host name that is not one of this node's.
//
// Anybody can point a DNS name at this node and open a web page under that name.
// To a browser, page and node then have the same origin, so the page can do
// whatever the browser's user can (DNS rebinding). Only the Host header gives it
// away. Such a page has no credentials, so requests with valid ones may use any name.
func (c AuthConfig) checkHost(r *http.Request) *failure {
	name := normalizeHost(r.Host)
	_, err := netip.ParseAddr(name)
	if name == "" || name == "localhost" || err == nil {
		return nil
	}
	if slices.ContainsFunc(c.HostNames, func(known string) bool { return normalizeHost(known) == name }) {
		return nil
	}
	return refuse(http.StatusForbidden,
		"This node does not accept the host name '"+wording.Truncate(name)+"'. If the name is right, start the node with "+
			"'--allow-host "+wording.Truncate(name)+"', or use its IP address.")
}

// normalizeHost returns the host in a Host header in lower case, without a port, brackets or a trailing dot.
func normalizeHost(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// fromTrustedNetwork reports whether the client sends no Authorization header and is in one of
// AuthConfig.TrustedNetworks, which lets it submit and kill drivers.
func (x *exchange) fromTrustedNetwork() bool {
	return x.r.Header.Get("Authorization") == "" && inNetworks(remoteIP(x.r.RemoteAddr), x.srv.auth.cfg.Auth.TrustedNetworks)
}

// queryCaller returns the client as package query sees it, with the role in which it could kill a driver. Search
// filters match redacted text only in drivers that the client may change, so that nobody else can confirm a secret by
// guessing it.
func (x *exchange) queryCaller() query.Caller {
	if x.role == "" && x.fromTrustedNetwork() {
		return query.Caller{Role: fsm.RoleSubmit}
	}
	return query.Caller{User: x.user, Role: x.role, Unverified: x.unverified}
}

// checkStandIn returns nil if the client may stand in for the owner of a job in a queue, or else a failure with status 403 and
// this message.
func (x *exchange) checkStandIn(v *fsm.View, queue, owner, message string) *failure {
	switch c := x.queryCaller(); {
	case c.StandsIn(v, queue, owner):
		return nil
	case c.IsTeammate(v, queue, owner):
		message += " An operator can also let teammates do this, with 'ha-dispatcher queue allow " + queue + " --stand-in'."
	}
	return refuse(http.StatusForbidden, message)
}

// requireLogin rejects a client that was let in only because reads need no credentials.
func (x *exchange) requireLogin() *failure {
	if x.role != "" || x.authMethod == authApplication {
		return nil
	}
	return x.unauthorized()
}

// unauthorized returns the failure with status 401 that asks the client for valid credentials.
func (x *exchange) unauthorized() *failure {
	f := refuse(http.StatusUnauthorized, "Authentication is required: send a token of this server as 'Authorization: Bearer <token>' "+
		"or as a Basic password, or use a client certificate that has been given a role.")
	if x.route == pagesRoute || x.route == loginRoute {
		f.message = "Authentication is required: load this page again, and enter a token as the password."
	}
	if x.r.Header.Get("Authorization") != "" {
		f.message = "The token is wrong, has expired or was revoked."
		if x.srv.cfg.Auth.MetricsTokenFile != "" {
			f.message += " A token for the metrics opens only /metrics."
		}
	} else {
		f.code = refusal.NoCredentials.Code
	}
	return f
}

// reauthenticate checks the request's credentials again, and returns nil if a streaming response may continue. For
// example, the token may have been revoked since the response began. The check runs on a new exchange, so that it
// doesn't change x.caller. A response that began with a user's credentials ends with them, even where reads need none.
// Any other continues as the reader that it is now.
func (x *exchange) reauthenticate() *failure {
	recheck := &exchange{srv: x.srv, w: x.w, r: x.r, route: x.route, target: x.target, executorID: x.executorID}
	f := x.srv.auth.check(recheck)
	if f == nil && x.user != "" && recheck.caller != x.caller {
		f = recheck.unauthorized()
	}
	if f != nil {
		recheck.auditToken(f)
	} else if reader := recheck.reader(); reader != query.CallerOf(x.r.Context()) {
		x.setReader(reader)
	}
	return f
}

// bearerToken returns the token in the request's Authorization header, or "" if the header has another scheme.
func bearerToken(r *http.Request) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

// remoteIP returns the IP address of an ip:port, or the zero Addr if it cannot be parsed. IPv4-mapped addresses are
// unmapped and zones are removed, because netip.Prefix.Contains would match neither.
func remoteIP(remote string) netip.Addr {
	ap, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap().WithZone("")
}

func inNetworks(a netip.Addr, networks []netip.Prefix) bool {
	return slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(a) })
}
