package zookeeper_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDialGivesUpOnASilentServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts into the backlog, nobody responds
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, err = zookeeper.Dial(t.Context(), zookeeper.Config{Servers: []string{l.Addr().String()}, DialTimeout: 100 * time.Millisecond})
	if !errors.Is(err, zookeeper.ErrUnreachable) {
		t.Errorf("dialing a silent server returned %v, want ErrUnreachable", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)
	if _, err := zookeeper.Dial(ctx, zookeeper.Config{Servers: []string{l.Addr().String()}}); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled Dial returned %v, want context.Canceled", err)
	}
}

func TestRequestsToARealZooKeeperEndWithTheContext(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	ctx, cancel := context.WithCancel(t.Context())
	c, err := zookeeper.Dial(ctx, zookeeper.Config{Servers: []string{server.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.Get("/nothing"); !errors.Is(err, zookeeper.ErrNoNode) {
		t.Errorf("Get of a missing node returned %v, want ErrNoNode", err)
	}
	server.Freeze()
	defer server.Thaw()
	answered := make(chan error, 1)
	go func() {
		_, _, err := c.Children("/")
		answered <- err
	}()
	cancel()
	select {
	case err := <-answered:
		if err == nil {
			t.Error("a frozen server answered")
		}
	case <-time.After(time.Minute):
		t.Error("the request did not end")
	}
	c.Close()
}

func TestABusyRealSessionCanBeClosed(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	for round := range 20 {
		c, err := zookeeper.Dial(t.Context(), zookeeper.Config{Servers: []string{server.Addr()}})
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for range 32 {
			wg.Go(func() {
				for i := range 600 {
					if i == 3 {
						wg.Go(c.Close)
					}
					if _, _, err := c.Get("/"); err != nil && !errors.Is(err, zookeeper.ErrLost) {
						t.Errorf("Get returned %v, want success or ErrLost", err)
					}
				}
			})
		}
		ended := make(chan struct{})
		go func() {
			wg.Wait()
			close(ended)
		}()
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			t.Fatalf("in round %d, Close or a request did not return", round)
		}
	}
}
