package zookeeper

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

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Config configures a session. Servers is required.
type Config struct {
	Servers []string // host:port
	// User and Password authenticate with the scheme "digest"; optional.
	User, Password string
	// Session is the session timeout: how long the servers keep the session of a silent client. They clamp it to
	// between 2 and 20 of their ticks. Default 10 s.
	Session time.Duration
	// DialTimeout is how long Dial waits for a session. Default 10 s.
	DialTimeout time.Duration
	// LookupHost resolves a server's name. The default is the system's resolver.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	Dialer     netutil.Dialer // default TCP
	Logger     *slog.Logger   // default slog.Default()
}

const (
	// staggerPeriod is the time over which race spreads its attempts, so that a healthy ensemble usually sees only one.
	staggerPeriod = 500 * time.Millisecond
	// redialDelay is the time between two attempts at the same server.
	redialDelay = time.Second
)

// Dial opens a session, which lasts until ctx is done, Close is called or the connection is lost. It fails with
// ctx.Err(), or with an error that wraps ErrUnreachable and says what is wrong with each server.
func Dial(ctx context.Context, cfg Config) (*Conn, error) {
	cfg.Session = cmp.Or(cfg.Session, 10*time.Second)
	cfg.DialTimeout = cmp.Or(cfg.DialTimeout, 10*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	if cfg.LookupHost == nil {
		cfg.LookupHost = net.DefaultResolver.LookupHost
	}
	dialCtx, cancel := context.WithTimeout(ctx, cfg.DialTimeout)
	defer cancel()
	c, err := race(dialCtx, cfg.Servers, cfg.keepDialing)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("%w within %v: %w", ErrUnreachable, cfg.DialTimeout, err))
	}
	c.stop = context.AfterFunc(ctx, c.cancel)
	return c, nil
}

// race calls open for the targets concurrently, with staggered starts in random order. It returns the first session,
// and closes any later ones. It returns only when all calls have ended.
func race(ctx context.Context, targets []string, open func(context.Context, string) (*Conn, error)) (*Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	winner := make(chan *Conn, 1)
	failures := make([]string, len(targets))
	var wg sync.WaitGroup
	for turn, i := range rand.Perm(len(targets)) {
		if turn > 0 && !retry.Sleep(ctx, staggerPeriod/time.Duration(len(targets))) {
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

// keepDialing tries one of the configured servers until it gets a session or ctx is done.
func (cfg Config) keepDialing(ctx context.Context, server string) (*Conn, error) {
	var lastErr error
	for {
		c, err := cfg.dialServer(ctx, server)
		if err == nil {
			return c, nil
		}
		// The error of an attempt that the deadline has cut short says less than the one before it.
		if deadline, _ := ctx.Deadline(); lastErr == nil || time.Now().Before(deadline) {
			lastErr = err
		}
		if !retry.Sleep(ctx, redialDelay) {
			return nil, fmt.Errorf("%s (%w)", server, lastErr)
		}
	}
}

// dialServer resolves a server's name, and tries each of its addresses once.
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

// Read calls read with a new session, which it closes afterward. If the session is lost, it starts over with another
// one, at most twice, so read must be safe to repeat.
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
