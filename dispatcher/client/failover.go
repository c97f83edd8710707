package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// search tries the servers in turn until one can serve a request or a stream.
type search struct {
	c       *Client
	servers []string
	index   int           // of the current server
	backoff retry.Backoff // between rounds, in which each server is tried
	since   time.Time     // start of the current run of failures
	failed  []error       // this round's errors, one per server
	// serverSpecific lists the HTTP statuses that apply only to the current server.
	serverSpecific []int
}

func (c *Client) search() *search {
	s := &search{c: c, since: time.Now(), backoff: retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}}
	s.refreshServers()
	s.index = int(c.preferred.Load()) % len(s.servers)
	s.serverSpecific = []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotImplemented, http.StatusInternalServerError, http.StatusInsufficientStorage}
	if c.cfg.Stale {
		s.serverSpecific = append(s.serverSpecific, http.StatusNotFound)
	}
	return s
}

func (s *search) server() string { return s.servers[s.index] }

// served records that the current server worked for a while.
func (s *search) served() {
	s.since, s.failed = time.Now(), nil
	s.backoff.Reset()
	s.refreshServers()
}

func (s *search) refreshServers() {
	s.servers = s.c.servers
	if more := s.c.members.Load(); more != nil {
		s.servers = append(slices.Clip(s.servers), *more...)
	}
	s.index = min(s.index, len(s.servers)-1)
}

// next moves to the next server after err, pausing after each round. It returns an error if there is no point in
// continuing: all servers would fail the same way, or none has worked for Config.RetryFor.
func (s *search) next(ctx context.Context, err error) error {
	if s.refusedByAll(err) {
		return err
	}
	s.failed = append(s.failed, err)
	s.index = (s.index + 1) % len(s.servers)
	if len(s.failed) < len(s.servers) && ctx.Err() == nil {
		return nil
	}
	round := s.failed
	s.failed = nil
	if err := s.permanentError(round); err != nil {
		return err
	}
	if cfg := s.c.cfg; cfg.KeepTrying != nil && time.Since(s.since) > cfg.RetryFor && cfg.KeepTrying(errors.Join(round...)) {
		s.since = time.Now()
	}
	if s.pause(ctx) {
		return nil
	}
	return unavailable(ctx, errors.Join(round...))
}

// pause waits before the next round. It returns false if ctx has ended or Config.RetryFor has passed.
func (s *search) pause(ctx context.Context) bool {
	return ctx.Err() == nil && time.Since(s.since) <= s.c.cfg.RetryFor && s.backoff.Wait(ctx)
}

// unavailable returns the error of a call that gives up after err.
func unavailable(ctx context.Context, err error) error {
	if !errors.Is(err, ErrUnavailable) {
		err = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return err
}

// permanentError returns an error if the next round would end like this one.
func (s *search) permanentError(round []error) error {
	serverSpecific := 0
	for _, err := range round {
		var refused *APIError
		if errors.As(err, &refused) && (refused.Status == http.StatusUnauthorized || refused.Status == http.StatusForbidden) {
			return err // and no other server has accepted it
		}
		if refused != nil && s.isServerSpecific(refused) || s.c.misdirected(err) {
			serverSpecific++
		}
	}
	last := round[len(round)-1]
	switch {
	case serverSpecific < len(round):
		return nil
	case s.c.misdirected(last):
		return fmt.Errorf("%w: %w", ErrUnavailable, last)
	}
	return last
}

// refusedByAll reports whether every server would refuse the request.
func (s *search) refusedByAll(err error) bool {
	var refused *APIError
	if !errors.As(err, &refused) {
		return false
	}
	return strings.HasPrefix(refused.Message, limitRefusalPrefix) || refused.Status < http.StatusInternalServerError &&
		refused.Status != http.StatusTooManyRequests && !s.isServerSpecific(refused)
}

// isServerSpecific reports whether a refusal applies only to the server that sent it.
func (s *search) isServerSpecific(refused *APIError) bool {
	return refused.kind == noRoute || refused.kind == notFromNode && refused.Status < http.StatusInternalServerError && refused.Status != http.StatusTooManyRequests ||
		slices.Contains(s.serverSpecific, refused.Status)
}

// limitRefusalPrefix begins the refusal of a driver because a limit or a pause holds back too many others; the name of
// the limit follows. That lasts until drivers end or an operator acts, so the caller is told at once.
const limitRefusalPrefix = "Already reached maximum submission size: "

// discoverMembers asks a server for the cluster's members, because all servers in Config may be replaced while a stream is
// open. A client that uses only HTTPS ignores other addresses.
func (c *Client) discoverMembers(ctx context.Context, server string) {
	a := c.attempt(ctx, &request{method: http.MethodGet, path: "/v1/cluster"}, server)
	var now api.Cluster
	if a.err != nil || a.decode(&now) != nil {
		return // the next stream asks again
	}
	var urls []string
	for _, n := range now.Nodes {
		urls = append(urls, n.REST)
	}
	c.setMembers(urls)
}

func (c *Client) setMembers(members []string) {
	if len(members) == 0 || c.proxied() { // older servers send none
		return
	}
	plain := slices.ContainsFunc(c.servers, func(s string) bool { return !strings.HasPrefix(s, "https:") })
	var more []string
	for _, u := range members {
		if !slices.Contains(c.servers, u) && (strings.HasPrefix(u, "https:") || plain && strings.HasPrefix(u, "http:")) {
			more = append(more, u)
		}
	}
	c.members.Store(&more)
}

// misdirected reports whether the server does not match the client's configuration, which retrying cannot fix.
func (c *Client) misdirected(err error) bool {
	var untrusted *tls.CertificateVerificationError
	var unknown *net.DNSError
	return errors.As(err, &untrusted) || errors.As(err, &unknown) && unknown.IsNotFound && !c.reached.Load() || errors.Is(err, http.ErrSchemeMismatch)
}
