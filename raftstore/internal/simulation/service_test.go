package simulation_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// This file simulates a whole service: clients call it over HTTP, and it delivers a message for each order, unless an operator
// drops that. From time to time, the nodes' memory is full, or an operator has switched the orders off.

type shop struct {
	Orders  ordered.Map[int64, order] // by request
	Latest  [3]int64                  // the latest request of each customer
	Mail    outbox.Outbox[order]
	Dropped []string // the ids of the dropped messages
	Twice   int64    // a request that was executed twice
}

type order struct {
	Request, Previous int64
	Number, Receipts  int
	Dropped           bool
}

func (s *shop) place(request int64) (order, error) {
	if _, ok := s.Orders.Get(request); ok {
		s.Twice = request
	}
	customer := request % int64(len(s.Latest))
	o := order{Request: request, Previous: s.Latest[customer], Number: s.Orders.Len() + 1}
	s.Latest[customer] = request
	s.Orders.Set(request, o)
	s.Mail.Add(fmt.Sprint(customer), o)
	return o, nil
}

func (s *shop) confirm(d outbox.Delivered[order, int64]) int {
	o, _ := s.Orders.Get(d.Result)
	o.Receipts++
	s.Orders.Set(d.Result, o)
	return o.Receipts
}

const (
	placeRoute  remote.Kind[int64, order]     = "orders"
	countRoute  remote.Query[struct{}, order] = "count"
	placedRoute remote.Watch[struct{}, order] = "placed"
)

var (
	kinds raftstore.Kinds[shop]
	place = raftstore.Register(&kinds, "place", (*shop).place)
	mail  = outbox.RegisterWithResult(&kinds, "mail", func(s *shop) *outbox.Outbox[order] { return &s.Mail }, (*shop).confirm)
)

// outside is all that surrounds the service in one run.
type outside struct {
	lossless bool
	requests atomic.Int64
	ending   atomic.Bool
	refusals atomic.Int64 // responses that say that the memory is full
	disabled atomic.Int64 // responses that say that the kind is off

	mu        sync.Mutex
	rng       *rand.Rand
	handlers  []http.Handler
	outcomes  map[int64]error
	messages  map[string]order // by id
	attempts  map[string][]int // the Attempt of each delivery, by id
	delivered map[int64]string // ids by request
	drops     map[string]int   // by phase, in all runs
	withheld  map[int64]string // by request, the ids of the messages that the operator has dropped before resuming
	events    int
	reviews   int
	broken    error
}

func (o *outside) roll(n int) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.rng.IntN(n)
}

// memory is the nodes' Hooks.Memory. They are full for 3 of every 20 seconds.
func (o *outside) memory() (limit, live int64) {
	if time.Now().Unix()%20 < 3 {
		return 100 << 20, 60 << 20
	}
	return 100 << 20, 0
}

// RoundTrip is a bad load balancer. It delays responses and cuts them off.
func (o *outside) RoundTrip(r *http.Request) (*http.Response, error) {
	o.mu.Lock()
	handler := http.NotFoundHandler()
	if len(o.handlers) > 0 {
		handler = o.handlers[o.rng.IntN(len(o.handlers))]
	}
	o.mu.Unlock()
	ctx, cancel := context.WithTimeout(r.Context(), time.Second)
	defer cancel()
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, r.WithContext(ctx))
	if strings.Contains(w.Body.String(), raftstore.ErrMemoryFull.Error()) {
		o.refusals.Add(1)
	}
	if strings.Contains(w.Body.String(), raftstore.ErrKindDisabled.Error()) {
		o.disabled.Add(1)
	}
	if o.roll(4) == 0 {
		retry.Sleep(r.Context(), time.Duration(o.roll(3000))*time.Millisecond)
		w.Body.Truncate(o.roll(w.Body.Len()))
	}
	return w.Result(), r.Context().Err()
}

func (o *outside) work(ctx context.Context, node *raftstore.Node[shop]) error {
	count := func(s *shop, _ struct{}) (order, error) { return order{Number: s.Orders.Len()}, nil }
	handler, handlerErr := httpapi.NewHandler(node, httpapi.Options{Caller: httpapi.Anyone},
		httpapi.Kind(placeRoute, place), httpapi.Query(countRoute, count), httpapi.WatchResults(placedRoute, nil))
	client, err := remote.NewClient(remote.Config{Servers: []string{"http://balancer"}, HTTPClient: &http.Client{Transport: o}})
	if err := errors.Join(handlerErr, err); err != nil {
		return err
	}
	o.mu.Lock()
	o.handlers = append(o.handlers, handler)
	o.mu.Unlock()
	context.AfterFunc(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.handlers = slices.DeleteFunc(o.handlers, func(h http.Handler) bool { return h == handler })
	})
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() { o.order(ctx, client) })
	clients.Go(func() { o.watch(ctx, client) })
	clients.Go(func() { o.switchOrders(ctx, node) })
	c := &courier{outside: o, node: node, epoch: map[string]*progress{}}
	clients.Go(func() { _ = node.RunWhileLeader(ctx, c.lead) }) // it ends for the same reasons as Run
	return mail.Run(ctx, node, c.deliver, backoff)
}

// switchOrders switches the orders off for a moment now and then. It begins each round by switching them on, because a node may have
// died in between, or a restore may have switched them off.
func (o *outside) switchOrders(ctx context.Context, node *raftstore.Node[shop]) {
	for retry.Sleep(ctx, time.Duration(o.roll(2000))*time.Millisecond) {
		_ = node.EnableKind(ctx, "place") // after a fault, the next round repeats it
		if !o.ending.Load() && o.roll(10) == 0 {
			_ = node.DisableKind(ctx, "place")
		}
	}
}

func (o *outside) order(ctx context.Context, client *remote.Client) {
	for retry.Sleep(ctx, time.Duration(o.roll(1000))*time.Millisecond) && !o.ending.Load() {
		request := o.requests.Add(1)
		limited, cancel := context.WithTimeout(ctx, time.Duration(o.roll(6000))*time.Millisecond)
		err := o.place(limited, client, request)
		cancel()
		o.mu.Lock()
		o.outcomes[request] = err
		o.mu.Unlock()
	}
}

// place places an order. Some have keys of their own, and are repeated after other keys have displaced their results.
func (o *outside) place(ctx context.Context, client *remote.Client, request int64) error {
	if !o.lossless || o.roll(3) > 0 { // a restore loses keys
		_, err := placeRoute.Do(ctx, client, request)
		return err
	}
	_, err := placeRoute.DoWithKey(ctx, client, fmt.Sprint(request), request)
	if !errors.Is(err, remote.ErrNotExecuted) && retry.Sleep(ctx, time.Duration(o.roll(2000))*time.Millisecond) {
		_, _ = placeRoute.DoWithKey(ctx, client, fmt.Sprint(request), request) // shop.Twice shows if it is executed again
	}
	return err
}

func (o *outside) watch(ctx context.Context, client *remote.Client) {
	for retry.Sleep(ctx, time.Second) {
		last, cursor, err := countRoute.ReadWithCursor(ctx, client, struct{}{})
		if err != nil {
			continue
		}
		for event, err := range placedRoute.Watch(ctx, client, cursor, struct{}{}) {
			if err != nil {
				break
			}
			o.mu.Lock()
			o.events++
			if event.Value.Number != last.Number+1 {
				o.broken = fmt.Errorf("a watcher got order %d after %d", event.Value.Number, last.Number)
			}
			o.mu.Unlock()
			last = event.Value
		}
	}
}

// receive is the receiver of the messages. predecessor is the request that it must have accepted before, or 0.
func (o *outside) receive(ctx context.Context, m outbox.Message[order], predecessor int64) error {
	if !retry.Sleep(ctx, time.Duration(1+o.roll(300))*time.Millisecond) || o.roll(5) == 0 {
		return errors.New("the receiver is busy")
	}
	if m.Body.undeliverable() {
		return errors.New("no such address")
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case cmp.Or(o.messages[m.ID], m.Body) != m.Body:
		o.broken = fmt.Errorf("%v and %v have the same id", o.messages[m.ID], m.Body)
	case predecessor != 0 && o.delivered[predecessor] == "":
		o.broken = fmt.Errorf("%v has overtaken the previous message of its key", m.Body)
	case o.lossless && cmp.Or(o.delivered[m.Body.Request], m.ID) != m.ID:
		o.broken = fmt.Errorf("%v has changed its id", m.Body)
	}
	o.messages[m.ID], o.delivered[m.Body.Request] = m.Body, m.ID
	return nil
}

func (o *outside) invariant(s *shop) error {
	if s.Twice != 0 {
		return fmt.Errorf("request %d was executed twice", s.Twice)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.broken
}

// checkCoverage returns an error until the clients and the operator have met each case. They go on until then, because the faults
// may have kept them from it. It requires o.mu.
func (o *outside) checkCoverage() error {
	switch {
	case o.events == 0 || !slices.Contains(slices.Collect(maps.Values(o.outcomes)), nil):
		return errors.New("the clients have achieved nothing")
	case o.refusals.Load() == 0:
		return errors.New("no order was refused for lack of memory")
	case o.disabled.Load() == 0:
		return errors.New("no order was refused while the orders were off")
	}
	for _, phase := range []string{waiting, underWay, pausing} {
		if o.drops[phase] == 0 {
			return fmt.Errorf("no message was dropped while it was %s", phase)
		}
	}
	return nil
}

func (o *outside) settled(s *shop) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.checkCoverage(); err != nil {
		return err
	}
	o.ending.Store(true)
	for request, placed := range s.Orders.All() {
		done := placed.Receipts == 1 && o.delivered[request] != ""
		if placed.Dropped {
			done = placed.Receipts == 0 // it may have arrived, but its result is ignored
		}
		done = done || (o.withheld[request] != "" && placed.Receipts == 0)
		if !done || errors.Is(o.outcomes[request], remote.ErrNotExecuted) {
			return fmt.Errorf("%+v was delivered as %q, and its client got %w", placed, o.delivered[request], o.outcomes[request])
		}
	}
	for request, err := range o.outcomes {
		if _, kept := s.Orders.Get(request); o.lossless && err == nil && !kept {
			return fmt.Errorf("request %d is lost", request)
		}
	}
	return o.broken
}

var serviceRuns = flag.Int("service.runs", 1, "runs of the service's simulation, with and without the loss of data")

func TestAServiceKeepsItsPromises(t *testing.T) {
	testutil.Slow(t)
	drops := map[string]int{}
	for i, lossless := range []bool{true, false} {
		o := new(outside)
		storetest.Simulate(t, storetest.Simulation[shop, raftstore.Command, any]{
			Config: raftstore.Config{MaxKeys: 3, Hooks: raftstore.Hooks{Memory: o.memory}}, Apply: kinds.Apply, NoDataLoss: lossless,
			Runs: *serviceRuns, Seed: uint64(1 + 1000*i),
			Begin: func() {
				*o = outside{
					lossless: lossless, rng: rand.New(rand.NewPCG(1, 2)), drops: drops, attempts: map[string][]int{},
					outcomes: map[int64]error{}, messages: map[string]order{}, delivered: map[int64]string{}, withheld: map[int64]string{},
				}
			},
			Generate: o.generate, Worker: o.work, Invariant: o.invariant, Eventually: o.settled, BeforeResume: o.review,
		})
		assert.Equal(t, "whether the last run has paused the cluster", o.reviews > 0, !lossless)
	}
	t.Log("dropped messages:", drops)
}
