package zkconn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// Config configures a session. Servers is required.
type Config struct {
	Servers []string // host:port
	// User and Password authenticate with the scheme "digest"; optional.
	User, Password string
	// Session is how long the servers keep the session of a silent client, from
	// 2 to 20 ticks. Default 10 s.
	Session time.Duration
	// Wait limits the wait for a session. Default 10 s.
	Wait time.Duration
	// LookupHost resolves a server's name. The default is the system's resolver.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	Dialer     dial.Dialer  // default TCP
	Logger     *slog.Logger // default slog.Default()
}

const (
	// stagger is the time over which attempts are spread, so that a healthy ensemble usually sees only one.
	stagger = 500 * time.Millisecond
	// redialPause separates two attempts at the same server.
	redialPause = time.Second
)

// Dial opens a session, which lasts until ctx is done, Close is called or the connection is lost. It fails with
// ctx.Err(), or with ErrUnreachable and what is wrong with each server.
func Dial(ctx context.Context, cfg Config) (*Conn, error) {
	cfg.Session = cmp.Or(cfg.Session, 10*time.Second)
	cfg.Wait = cmp.Or(cfg.Wait, 10*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	if cfg.LookupHost == nil {
		cfg.LookupHost = net.DefaultResolver.LookupHost
	}
	limited, cancel := context.WithTimeout(ctx, cfg.Wait)
	defer cancel()
	c, err := race(limited, cfg.Servers, cfg.keepDialing)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("%w within %v: %w", ErrUnreachable, cfg.Wait, err))
	}
	c.stop = context.AfterFunc(ctx, c.cancel)
	return c, nil
}

// race dials the targets concurrently, starting them in random order, and returns the first session.
func race(ctx context.Context, targets []string, open func(context.Context, string) (*Conn, error)) (*Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	winner := make(chan *Conn, 1)
	failures := make([]string, len(targets))
	var wg sync.WaitGroup
	for turn, i := range rand.Perm(len(targets)) {
		if turn > 0 && !retry.Sleep(ctx, stagger/time.Duration(len(targets))) {
			break
		}
		wg.Go(func() {
			c, err := open(ctx, targets[i])
			if err != nil {
				failures[i] = err.Error()
				return
			}
			select {
			case winner <- c:
				cancel()
			default:
				c.Close()
			}
		})
	}
	wg.Wait()
	if len(winner) > 0 {
		return <-winner, nil
	}
	failures = slices.DeleteFunc(failures, func(s string) bool { return s == "" })
	slices.Sort(failures)
	return nil, errors.New(strings.Join(slices.Compact(failures), "; "))
}

// keepDialing tries one listed server until ctx is done.
func (cfg Config) keepDialing(ctx context.Context, server string) (*Conn, error) {
	var why error
	for {
		c, err := cfg.dialServer(ctx, server)
		if err == nil {
			return c, nil
		}
		// An attempt that was cut short says less than the one before it.
		if deadline, _ := ctx.Deadline(); why == nil || time.Now().Before(deadline) {
			why = err
		}
		if !retry.Sleep(ctx, redialPause) {
			return nil, fmt.Errorf("%s (%w)", server, why)
		}
	}
}

// dialServer tries all current addresses of a server once.
func (cfg Config) dialServer(ctx context.Context, server string) (*Conn, error) {
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		return nil, err
	}
	ips, err := cfg.LookupHost(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("the name does not resolve: %w", err)
	}
	return race(ctx, ips, func(ctx context.Context, ip string) (*Conn, error) {
		return cfg.open(ctx, net.JoinHostPort(ip, port))
	})
}

// Read calls read with a new session. If that is lost, it starts over with another, at most twice.
func Read[T any](ctx context.Context, cfg Config, read func(*Conn) (T, error)) (result T, err error) {
	for range 3 {
		var c *Conn
		if c, err = Dial(ctx, cfg); err != nil {
			break
		}
		result, err = read(c)
		c.Close()
		if !errors.Is(err, ErrLost) {
			break
		}
	}
	return result, err
}
