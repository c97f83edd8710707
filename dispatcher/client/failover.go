package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file decides which server a call tries next, and when the call gives up. It also keeps the list of servers
// current, by learning the cluster's members.

// failover holds the state of one call or stream while it tries the servers in turn. A round tries each server once,
// and rounds are separated by a backoff. It is not safe for concurrent use.
type failover struct {
	c            *Client
	servers      []string      // the configured servers, followed by the discovered members
	index        int           // position of the current server
	backoff      retry.Backoff // between rounds
	failingSince time.Time     // when the current run of failures began; Config.RetryFor counts from here
	roundErrors  []error       // this round's errors, one per server
	// serverSpecific lists the HTTP statuses that say nothing about the other servers. The call tries those, but gives
	// up after a round in which all have responded like that.
	serverSpecific []int
}

// newFailover starts a failover at the preferred server.
func (c *Client) newFailover() *failover {
	fo := &failover{c: c, failingSince: time.Now(), backoff: retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}}
	fo.refreshServers()
	fo.index = int(c.preferred.Load()) % len(fo.servers)
	fo.serverSpecific = []int{
		http.StatusUnauthorized, http.StatusForbidden,
		http.StatusNotImplemented, http.StatusInternalServerError, http.StatusInsufficientStorage,
	}
	if c.cfg.Stale { // a node that lags may lack what another one has
		fo.serverSpecific = append(fo.serverSpecific, http.StatusNotFound)
	}
	return fo
}

// server returns the base URL of the server to try.
func (fo *failover) server() string { return fo.servers[fo.index] }

// reset forgets the failures so far, and starts Config.RetryFor again. A stream calls it after a connection that has
// made progress.
func (fo *failover) reset() {
	fo.failingSince, fo.roundErrors = time.Now(), nil
	fo.backoff.Reset()
	fo.refreshServers()
}

// refreshServers picks up the members that the client has discovered.
func (fo *failover) refreshServers() {
	fo.servers = fo.c.servers
	if more := fo.c.members.Load(); more != nil {
		fo.servers = append(slices.Clip(fo.servers), *more...)
	}
	fo.index = min(fo.index, len(fo.servers)-1)
}

// next moves to the next server after err, pausing after each round. It returns an error if there is no point in
// continuing: all servers would fail the same way, or none has worked for Config.RetryFor.
func (fo *failover) next(ctx context.Context, err error) error {
	if fo.refusedByAll(err) {
		return err
	}
	fo.roundErrors = append(fo.roundErrors, err)
	fo.index = (fo.index + 1) % len(fo.servers)
	if len(fo.roundErrors) < len(fo.servers) && ctx.Err() == nil {
		return nil
	}
	round := fo.roundErrors
	fo.roundErrors = nil
	if err := fo.permanentError(round); err != nil {
		return err
	}
	if cfg := fo.c.cfg; cfg.KeepTrying != nil && time.Since(fo.failingSince) > cfg.RetryFor && cfg.KeepTrying(errors.Join(round...)) {
		fo.failingSince = time.Now()
	}
	if fo.pause(ctx) {
		return nil
	}
	if i := slices.IndexFunc(round, needsUpgrade); i >= 0 {
		return unavailableError(ctx, upgradeError{round[i], round})
	}
	return unavailableError(ctx, errors.Join(round...))
}

// needsUpgrade reports whether err is the refusal of a feature that a hold or an older member keeps off.
func needsUpgrade(err error) bool { return errors.Is(err, refusal.NeedsUpgrade) }

// upgradeError is an ErrUnavailable whose text is only the refusal that needsUpgrade has found. A server has responded,
// so the usual text would send the reader looking for an outage.
type upgradeError struct {
	refusal error
	round   []error // the errors of all servers
}

func (e upgradeError) Error() string   { return e.refusal.Error() }
func (e upgradeError) Unwrap() []error { return append([]error{ErrUnavailable}, e.round...) }

// pause waits before the next round. It returns false if ctx has ended or Config.RetryFor has passed.
func (fo *failover) pause(ctx context.Context) bool {
	return ctx.Err() == nil && time.Since(fo.failingSince) <= fo.c.cfg.RetryFor && fo.backoff.Wait(ctx)
}

// unavailableError returns the error of a call that gives up after err.
func unavailableError(ctx context.Context, err error) error {
	if !errors.Is(err, ErrUnavailable) {
		err = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return err
}

// permanentError returns the error with which to give up if the next round would end like this one, and otherwise nil.
// That is so if a server has rejected the credentials, or if every server has failed for a reason that waiting doesn't
// cure.
func (fo *failover) permanentError(round []error) error {
	numPermanent := 0
	for _, err := range round {
		var refused *APIError
		if errors.As(err, &refused) && (refused.Status == http.StatusUnauthorized || refused.Status == http.StatusForbidden) {
			return err // no other server has accepted the credentials either
		}
		if (refused != nil && fo.isServerSpecific(refused)) || fo.c.isMisdirected(err) {
			numPermanent++
		}
	}
	last := round[len(round)-1]
	switch {
	case numPermanent < len(round):
		return nil
	case fo.c.isMisdirected(last):
		return fmt.Errorf("%w: %w", ErrUnavailable, last)
	}
	return last
}

// refusedByAll reports whether err is a refusal that every server would give, so that there is no point in trying
// another.
func (fo *failover) refusedByAll(err error) bool {
	refused, ok := errors.AsType[*APIError](err)
	return ok && (refused.Is(refusal.HeldBack) || (!isTransient(refused.Status) && !fo.isServerSpecific(refused)))
}

// isServerSpecific reports whether a refusal applies only to the server that sent it.
func (fo *failover) isServerSpecific(refused *APIError) bool {
	wrongURL := refused.kind == notFromNode && !isTransient(refused.Status)
	return refused.kind == noRoute || wrongURL || slices.Contains(fo.serverSpecific, refused.Status)
}

// isTransient reports whether an HTTP status blames the server's condition, which may pass, and not the request.
func isTransient(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
}

// discoverMembers asks a server for the cluster's members, because all servers in Config may be replaced while a stream
// is open. It ignores errors.
func (c *Client) discoverMembers(ctx context.Context, server string) {
	a := c.attempt(ctx, &request{method: http.MethodGet, path: "/v1/cluster"}, server)
	var cluster api.Cluster
	if a.err != nil || a.decode(&cluster) != nil {
		return // the next stream asks again
	}
	var urls []string
	for _, n := range cluster.Nodes {
		urls = append(urls, n.REST)
	}
	c.setMembers(urls)
}

// setMembers replaces the discovered members with those of these base URLs that are not configured already. A client
// that is configured only with HTTPS ignores addresses without it. A client behind a proxy ignores all.
func (c *Client) setMembers(members []string) {
	if len(members) == 0 || c.behindProxy() {
		return
	}
	allowHTTP := slices.ContainsFunc(c.servers, func(s string) bool { return !strings.HasPrefix(s, "https:") })
	var more []string
	for _, u := range members {
		usable := strings.HasPrefix(u, "https:") || (allowHTTP && strings.HasPrefix(u, "http:"))
		if usable && !slices.Contains(c.servers, u) {
			more = append(more, u)
		}
	}
	c.members.Store(&more)
}

// isMisdirected is httpclient.IsMisdirected, and also holds for a host name that does not exist, until some server has responded.
func (c *Client) isMisdirected(err error) bool {
	var unknown *net.DNSError
	noSuchHost := errors.As(err, &unknown) && unknown.IsNotFound && !c.reached.Load()
	return noSuchHost || httpclient.IsMisdirected(err)
}
