package framework

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file probes Mesos for Eligibility, and interprets the results over time. A result of scheduler.Probe, called
// found below, maps each configured master that has responded to the name of its leading master. That name is "" if a
// proxy hides it. The frameworks of one node share their probes through probeCache.

// probeHistory is what a node has learned from its probes. Eligibility.mu guards it.
type probeHistory struct {
	leader  string // the name of the latest leading master that was found
	current bool   // the latest probe has found leader
	// former is the leading master before leader, and replacedAt is when a probe first found its successor.
	former     string
	replacedAt time.Time
	// followed has, by the address of a master, the latest other master that it has named as its leader. After an
	// election, that shows that the two belong to the same Mesos.
	followed map[string]string

	// mixed is the result of a probe that has found several leading masters, or nil. Either an election is under way, or
	// the node's list of masters mixes different Mesos clusters.
	mixed map[string]string
}

// leadersIn returns the distinct, non-empty names of leading masters in found, sorted.
func leadersIn(found map[string]string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(maps.Values(found))), func(name string) bool { return name == "" })
}

// record adds the result of a probe to the history.
func (h *probeHistory) record(found map[string]string) {
	h.current = false
	names := leadersIn(found)
	if len(names) > 1 {
		h.mixed = found
		return
	}
	// If the node has never found a single leader, an election cannot explain a mixed result. That result then stands
	// until the masters that disagreed respond and agree, so that an outage of one Mesos does not hide it.
	if h.leader == "" {
		responding := maps.Clone(h.mixed)
		maps.DeleteFunc(responding, func(master, _ string) bool { return found[master] == "" })
		if len(leadersIn(responding)) < len(leadersIn(h.mixed)) {
			return
		}
	}
	h.mixed = nil
	if len(names) == 0 {
		return
	}
	if names[0] != h.leader {
		h.former, h.replacedAt = h.leader, time.Now()
	}
	h.leader, h.current = names[0], true
	if h.followed == nil {
		h.followed = make(map[string]string)
	}
	for master, name := range found {
		if addr := strings.Join(addresses(master), ","); name != "" && name != addr {
			h.followed[addr] = name
		}
	}
}

// mixedErr returns an error that wraps ErrOtherMesos if the node's masters belong to different Mesos clusters, or nil.
func (h *probeHistory) mixedErr() error {
	if h.mixed == nil {
		return nil
	}
	var entries []string
	for _, master := range slices.Sorted(maps.Keys(h.mixed)) {
		entries = append(entries, master+" leads to "+h.mixed[master])
	}
	return fmt.Errorf("%w: it lists the masters of different Mesoses, since %s; remove the wrong ones, and restart the node",
		ErrOtherMesos, strings.Join(entries, " and "))
}

// probeCacheTTL is how long the frameworks of one node share the result of a probe.
const probeCacheTTL = 100 * time.Millisecond

// probeCache maps the keys of recent probes to a *probeResult, so that many frameworks on one node cause only one
// probe. It is global because a program's backends have only their log in common.
var probeCache sync.Map

// probeResult is an entry of probeCache.
type probeResult struct {
	mu        syncutil.Mutex // guards the other fields; held during the probe, so that other callers wait for its result
	shareable bool           // leaders and err may be shared
	leaders   map[string]string
	err       error
}

// cachedProbe calls probe, unless a call with an equal key is in progress or has ended within probeCacheTTL. It then
// returns the result of that call, which must not be modified.
func cachedProbe(ctx context.Context, key any, probe func() (map[string]string, error)) (map[string]string, error) {
	if !reflect.ValueOf(key).Comparable() { // a program's dialer may be a function, which cannot be a map key
		return probe()
	}
	entry, _ := probeCache.LoadOrStore(key, new(probeResult))
	result := entry.(*probeResult)
	if !result.mu.TryLock() {
		if err := result.mu.Acquire(ctx); err != nil {
			return nil, err
		}
	}
	defer result.mu.Unlock()
	if !result.shareable {
		result.leaders, result.err = probe()
		result.shareable = ctx.Err() == nil // the next caller's context may allow more time
		time.AfterFunc(probeCacheTTL, func() { probeCache.CompareAndDelete(key, result) })
	}
	return result.leaders, result.err
}

// probeMesos calls scheduler.Probe, and shares the result among the node's frameworks that connect in the same way.
func (e *Eligibility) probeMesos(ctx context.Context, c scheduler.Config) (map[string]string, error) {
	key := struct{ node, master, detector, tls, dialer, principal, secret any }{
		e.Peers, c.Master, c.Detector, c.TLS, c.Dialer, c.Credentials.Principal(), c.Credentials.Secret(),
	}
	return cachedProbe(ctx, key, func() (map[string]string, error) { return scheduler.Probe(ctx, c) })
}

// refreshPeers has the other nodes probe their masters and send new notes, once for all of this node's frameworks.
func (e *Eligibility) refreshPeers(ctx context.Context) error {
	_, err := cachedProbe(ctx, e.Peers, func() (map[string]string, error) {
		e.Peers.CheckMembers(ctx)
		return nil, ctx.Err()
	})
	return err
}
