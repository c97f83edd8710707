//go:build linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const (
	// endpointLag is how long clients may go on using an endpoint that is no longer ready, as they do behind kube-proxy.
	endpointLag    = time.Second
	requestTimeout = 10 * time.Second
	loadClients    = 3
	loadPause      = 300 * time.Millisecond
)

// serviceClient returns a client that connects to a random ready endpoint of a Service's port, and that port's URL.
func (c *cluster) serviceClient(service string, port int) (client *http.Client, url string) {
	type servicePort struct {
		Name string
		Port int
	}
	var found struct {
		Spec struct{ Ports []servicePort }
	}
	assert.NoError(c.t, c.api.get(c.t.Context(), "/api/v1/namespaces/"+namespace+"/services/"+service, &found))
	i := slices.IndexFunc(found.Spec.Ports, func(p servicePort) bool { return p.Port == port })
	if i < 0 {
		c.t.Fatalf("the ports of %s: got %v, want %d among them", service, found.Spec.Ports, port)
	}
	var (
		mu        sync.Mutex
		endpoints []string
		readAt    time.Time
	)
	choose := func(ctx context.Context) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(readAt) > endpointLag {
			current, err := c.readyEndpoints(ctx, service, found.Spec.Ports[i].Name)
			if err != nil {
				return "", err
			}
			endpoints, readAt = current, time.Now()
		}
		if len(endpoints) == 0 {
			return "", errors.New("no endpoint is ready")
		}
		return endpoints[rand.N(len(endpoints))], nil
	}
	return c.clientVia(choose), fmt.Sprintf("https://%s.%s.svc:%d", service, namespace, port)
}

// readyEndpoints returns the addresses behind the named port of a Service.
func (c *cluster) readyEndpoints(ctx context.Context, service, portName string) ([]string, error) {
	var found list[struct {
		Ports []struct {
			Name string
			Port int
		}
		Endpoints []struct {
			Addresses  []string
			Conditions struct{ Ready bool }
		}
	}]
	path := "/apis/discovery.k8s.io/v1/namespaces/" + namespace + "/endpointslices?labelSelector=kubernetes.io/service-name=" + service
	err := c.api.get(ctx, path, &found)
	var addresses []string
	for _, slice := range found.Items {
		for _, port := range slice.Ports {
			for _, endpoint := range slice.Endpoints {
				if port.Name == portName && endpoint.Conditions.Ready {
					addresses = append(addresses, net.JoinHostPort(endpoint.Addresses[0], strconv.Itoa(port.Port)))
				}
			}
		}
	}
	return addresses, err
}

// clientVia returns a client that sends each request to the address that choose returns. It verifies the host name in the URL.
func (c *cluster) clientVia(choose func(context.Context) (string, error)) *http.Client {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		address, err := choose(ctx)
		if err != nil {
			return nil, err
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	transport := &http.Transport{DialContext: dial, TLSClientConfig: c.authority.trust(), DisableKeepAlives: true}
	return &http.Client{Timeout: requestTimeout, Transport: transport}
}

// load sends requests in the background. Each has its own idempotency key, and is repeated until it is acknowledged.
type load struct {
	cluster                *cluster
	sent                   atomic.Int64
	acknowledged, repeated atomic.Int64
	lastError              atomic.Pointer[error]
	stopping               atomic.Bool
	active                 atomic.Int64 // clients that have not stopped
}

func (c *cluster) startLoad(request func(ctx context.Context, key string) error) *load {
	l := &load{cluster: c}
	ctx := c.t.Context()
	var running sync.WaitGroup
	l.active.Store(loadClients)
	for range loadClients {
		running.Go(func() {
			defer l.active.Add(-1)
			for retry.Sleep(ctx, loadPause) && !l.stopping.Load() {
				l.deliver(ctx, request)
			}
		})
	}
	c.t.Cleanup(func() {
		if err := l.lastError.Load(); err != nil && c.t.Failed() {
			c.t.Logf("the last request that was repeated: %v", *err)
		}
		running.Wait()
	})
	return l
}

func (l *load) deliver(ctx context.Context, request func(ctx context.Context, key string) error) {
	key := fmt.Sprint("request-", l.sent.Add(1))
	for first := true; ; first = false {
		err := request(ctx, key)
		if err == nil {
			l.acknowledged.Add(1)
			return
		}
		if status := statusOf(err); status != 0 && status < http.StatusInternalServerError {
			l.cluster.t.Errorf("%s was refused: %v", key, err)
			return
		}
		if first {
			l.repeated.Add(1)
		}
		l.lastError.Store(&err)
		if !retry.Sleep(ctx, loadPause) {
			return
		}
	}
}

// awaitProgress waits for further acknowledgments. It logs how many requests have had to be repeated since the last call, which depends
// too much on the machine to be checked.
func (l *load) awaitProgress() {
	l.cluster.t.Helper()
	goal := l.acknowledged.Load() + 10
	l.cluster.await("ten more acknowledged requests", func() bool { return l.acknowledged.Load() >= goal })
	summary := fmt.Sprintf("%d requests acknowledged so far; %d repeated in this step", l.acknowledged.Load(), l.repeated.Swap(0))
	if err := l.lastError.Swap(nil); err != nil {
		summary += fmt.Sprintf(", the last after: %v", *err)
	}
	l.cluster.t.Log(summary)
}

// finish waits until every request is acknowledged, and returns their number.
func (l *load) finish() int64 {
	l.cluster.t.Helper()
	l.stopping.Store(true)
	l.cluster.await("the last requests", func() bool { return l.active.Load() == 0 })
	return l.acknowledged.Load()
}
