package zookeeper_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// lookup stands in for DNS.
func lookup(ctx context.Context, host string) ([]string, error) {
	switch host {
	case "gone":
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	case "slow":
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return []string{"127.0.0.1"}, nil
}

// listen returns the address of a server that closes each connection after serve has returned.
func listen(t *testing.T, network raftstore.Transport, serve func(net.Conn)) string {
	t.Helper()
	l, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serve(c)
			c.Close()
		}
	}()
	return l.Addr().String()
}

// brokenServers maps servers to what an error should say about them.
func brokenServers(t *testing.T, network raftstore.Transport) map[string]string {
	t.Helper()
	hang := func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }
	web := func(c net.Conn) {
		_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n")
		hang(c)
	}
	return map[string]string{
		"gone:2181":                           "the name does not resolve",
		"slow:2181":                           "the name does not resolve",
		listen(t, network, hang):              "it accepts connections but does not respond",
		listen(t, network, web):               "it grants no session",
		listen(t, network, func(net.Conn) {}): "it grants no session",
	}
}

func TestDialSaysWhatIsWrongWithEachServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := simnet.Loopback(t)
		broken := brokenServers(t, network)
		_, err := zookeeper.Dial(t.Context(), zookeeper.Config{Servers: slices.Collect(maps.Keys(broken)), LookupHost: lookup, Dialer: network})
		for server, want := range broken {
			if !errors.Is(err, zookeeper.ErrUnreachable) || !strings.Contains(err.Error(), server+" ("+want) {
				t.Errorf("Dial returned %v, want ErrUnreachable with %q for %s", err, want, server)
			}
		}
	})
}

func TestOneRealServerAmongBrokenOnesIsEnough(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	cfg := zookeeper.Config{Servers: []string{strings.Replace(server.Addr(), "127.0.0.1", "moved", 1)}}
	for broken := range brokenServers(t, raftstore.TCP{}) {
		cfg.Servers = append(cfg.Servers, broken)
	}
	// The working server's name is unknown at first, then has a wrong address, and then the right one as well.
	var lookups atomic.Int32
	cfg.DialTimeout = time.Minute
	cfg.LookupHost = func(ctx context.Context, host string) ([]string, error) {
		if host != "moved" {
			return lookup(ctx, host)
		}
		switch lookups.Add(1) {
		case 1:
			return lookup(ctx, "gone")
		case 2:
			return []string{"::1"}, nil
		}
		return []string{"::1", "127.0.0.1"}, nil
	}
	c, err := zookeeper.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, changed, err := c.ChildrenW("/")
	if err != nil {
		t.Fatal(err)
	}
	server.Kill()
	<-changed
	if _, _, err := c.Get("/"); !errors.Is(err, zookeeper.ErrLost) {
		t.Errorf("Get after the server's crash returned %v, want ErrLost", err)
	}
}

func TestReadStartsOverWhenARealServerCrashes(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	calls := 0
	names, err := zookeeper.Read(t.Context(), zookeeper.Config{Servers: []string{server.Addr()}}, func(c *zookeeper.Conn) ([]string, error) {
		if calls++; calls == 1 {
			server.Kill()
			if err := server.Restart(t.Context()); err != nil {
				return nil, err
			}
		}
		names, _, err := c.Children("/")
		return names, err
	})
	if err != nil || len(names) != 1 || calls != 2 {
		t.Errorf("Read = %v, %v after %d calls, want [zookeeper] after 2", names, err, calls)
	}
}

func TestDialRefusesAFollowerThatCannotCatchUp(t *testing.T) {
	t.Parallel()
	follower := listen(t, raftstore.TCP{}, func(c net.Conn) {
		// Length, protocol version, timeout, session ID and an empty password.
		_ = binary.Write(c, binary.BigEndian, []int32{20, 0, 10_000, 0, 1, 0})
		_, _ = io.Copy(io.Discard, c)
	})
	c, err := zookeeper.Dial(t.Context(), zookeeper.Config{Servers: []string{follower}, DialTimeout: 300 * time.Millisecond})
	if err == nil {
		c.Close()
	}
	if !errors.Is(err, zookeeper.ErrUnreachable) {
		t.Errorf("Dial returned %v, want ErrUnreachable", err)
	}
}

func TestAProtectedNodeIsReadableAfterARealReconnect(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	owner, _, err := zk.Connect([]string{server.Addr()}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	_, err = owner.Create("/private", []byte("state"), 0, zk.DigestACL(zk.PermAll, "spark", "se:cret"))
	_, rootErr := owner.SetACL("/", zk.DigestACL(zk.PermAll, "admin", "other"), -1) // Dial needs no access to it
	owner.Close()
	if err := errors.Join(err, rootErr); err != nil {
		t.Fatal(err)
	}
	calls := 0
	read := func(c *zookeeper.Conn) (string, error) {
		if calls++; calls == 1 {
			server.Kill()
			if err := server.Restart(t.Context()); err != nil {
				return "", err
			}
		}
		data, _, err := c.Get("/private")
		return string(data), err
	}
	cfg := zookeeper.Config{Servers: []string{server.Addr()}, User: "spark", Password: "se:cret"}
	if got, err := zookeeper.Read(t.Context(), cfg, read); got != "state" || err != nil || calls != 2 {
		t.Errorf("Read = %q, %v after %d calls, want state after 2", got, err, calls)
	}
	cfg.Password = "wrong"
	if _, err := zookeeper.Read(t.Context(), cfg, read); !errors.Is(err, zookeeper.ErrNoAuth) {
		t.Errorf("Read with a wrong password returned %v, want ErrNoAuth", err)
	}
}
