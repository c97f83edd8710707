package typed

import (
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// This file shows operators what a Replicated spends its time on: in metrics by kind and by route, and in the log for whatever holds the
// state for long.

const (
	// slowHold is how long a command or a query may hold the state without being logged.
	slowHold = 100 * time.Millisecond
	// The log gets a burst of slowHoldBurst such lines, and then one for each slowHoldInterval.
	slowHoldBurst    = 10
	slowHoldInterval = 10 * time.Second
)

// Usage measures the commands, reads and requests of one node.
type Usage struct {
	kindSeconds, routeSeconds   *prometheus.HistogramVec
	kindRefusals, routeRefusals *prometheus.CounterVec
	byKind                      map[*Kind]*kindUsage // nil stands for the commands of a program without kinds
	log                         *slog.Logger
	logLimiter                  *rate.Limiter

	// Sums has an element for each kind, which identifies its name and the types of its arguments.
	Sums []uint32
	// Executed is called after each command, with its element of Sums. It must be set before the first.
	Executed func(sum uint32)
}

// kindUsage has the series of one kind, so that a command need not look up its labels.
type kindUsage struct {
	name     string
	sum      uint32 // its element of Usage.Sums
	seconds  prometheus.Observer
	refusals prometheus.Counter
}

// newUsage returns the usage of a node with this program.
func newUsage(cfg Config, program Program) *Usage {
	histogram := func(name, label, help string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(telemetry.HistogramOpts(cfg.NodeID, name, help), []string{label})
	}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts(telemetry.NodeOpts(cfg.NodeID, name, help)), labels)
	}
	u := &Usage{
		kindSeconds:   histogram("kind_seconds", "kind", "Time for which a command has held the state of this node, also in a replay."),
		kindRefusals:  counter("kind_refusals_total", "Commands for which apply has returned an error.", "kind"),
		routeSeconds:  histogram("route_seconds", "route", "Time from a request to a route of package httpapi to the end of its response."),
		routeRefusals: counter("route_refusals_total", "Requests to such a route that have failed, by the error's code.", "route", "code"),
		byKind:        map[*Kind]*kindUsage{},
		log:           cfg.Logger, logLimiter: rate.NewLimiter(rate.Every(slowHoldInterval), slowHoldBurst),
	}
	add := func(kind *Kind, name string, args reflect.Type) {
		sum := uint32(fingerprint.Combine(xxhash.Sum64String(name), fingerprint.TypesSum(args, nil)))
		u.Sums = append(u.Sums, sum)
		u.byKind[kind] = &kindUsage{name, sum, u.kindSeconds.WithLabelValues(name), u.kindRefusals.WithLabelValues(name)}
	}
	for _, kind := range program.Kinds {
		add(kind, kind.Name, kind.Args)
	}
	if len(program.Kinds) == 0 {
		add(nil, "command", program.Command)
	}
	return u
}

// observeCommand is called while the state is still locked. kind is nil in a program without kinds, and refused means that apply has
// returned an error.
func (u *Usage) observeCommand(kind *Kind, index uint64, took time.Duration, refused bool) {
	k := u.byKind[kind]
	if k == nil { // the command names no kind
		return
	}
	u.Executed(k.sum)
	k.seconds.Observe(took.Seconds())
	if refused {
		k.refusals.Inc()
	}
	if took > slowHold && u.logLimiter.Allow() {
		u.log.Warn("raftstore: a command has held up all other commands and reads", "kind", k.name, "index", index, "took", took)
	}
}

// observeRead is called on the reader's goroutine, with the route that was passed to View.
func (u *Usage) observeRead(route string, took time.Duration) {
	if took <= slowHold || !u.logLimiter.Allow() {
		return
	}
	log := u.log.With("caller", callerInProgram())
	if route != "" {
		log = u.log.With("route", route)
	}
	log.Warn("raftstore: a query has held up all commands; make it read less, for example in pages", "took", took)
}

// AddRoute creates the series of a route of package httpapi. An alert on their increase would otherwise miss the first error.
func (u *Usage) AddRoute(route string) {
	u.routeSeconds.WithLabelValues(route)
	for _, code := range httpwire.Codes() {
		u.routeRefusals.WithLabelValues(route, code)
	}
}

// ObserveRoute records a request to a route of package httpapi. errorCode is empty if it has succeeded.
func (u *Usage) ObserveRoute(route string, took time.Duration, errorCode string) {
	u.routeSeconds.WithLabelValues(route).Observe(took.Seconds())
	if errorCode != "" {
		u.routeRefusals.WithLabelValues(route, errorCode).Inc()
	}
}

// callerInProgram names the function and the line that have called into package raftstore.
func callerInProgram() string {
	own := reflect.TypeFor[Machine]().PkgPath()
	public := strings.TrimSuffix(own, "/internal/typed")
	callers := make([]uintptr, 32)
	for frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)]); ; {
		frame, more := frames.Next()
		if !more || (!strings.HasPrefix(frame.Function, own+".") && !strings.HasPrefix(frame.Function, public+".")) {
			return fmt.Sprintf("%s:%d", frame.Function, frame.Line)
		}
	}
}
