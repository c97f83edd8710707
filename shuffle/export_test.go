//go:build linux && !portable

package shuffle

import (
	"context"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/registry"
)

// Register registers an executor without a connection.
func Register(s *Service, app, id string, dirs []string) (*registry.Executor, error) {
	return s.registry.RegisterExecutor(app, id, dirs, 64, "", -1)
}

// Expired returns the applications that the cleaner would remove now.
func Expired(s *Service) []string { return s.registry.Expired() }

// Metrics returns the registry behind /metrics.
func Metrics(s *Service) *prometheus.Registry { return s.metrics.registry }

// ServeConn serves one connection of any kind until it ends.
func ServeConn(s *Service, nc net.Conn) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go s.clock.run(ctx)
	_ = s.newConn(nc).serve()
}

// SendBlock sends the only block of map task 0, like a connection whose peer
// must read some of it within timeout.
func SendBlock(s *Service, nc net.Conn, timeout time.Duration, loc *blocks.Location) error {
	b, err := s.store.Shuffle(loc, 0, 0, 0, 1)
	if err != nil {
		return err
	}
	defer b.Close()
	return newOutput(nc, timeout, DefaultConfig().SendfileBytes).writeBlock(nil, b)
}

var PeerUID = peerUID

// Listener lets a test replace the listener before Serve.
func Listener(s *Service) *net.Listener { return &s.listener }

// Stall makes the service find that it has not run for d.
func Stall(s *Service, d time.Duration) {
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	s.clock.lastUpdate = s.clock.lastUpdate.Add(-d)
}

// LimitConnections changes MaxConnections of a service without connections.
func LimitConnections(s *Service, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg.MaxConnections = n
}
