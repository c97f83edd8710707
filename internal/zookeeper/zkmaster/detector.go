package zkmaster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper/zkconn"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Detector follows the election of the Mesos masters. All concurrent calls of
// Detect share one session with ZooKeeper, which ends with the last of them, so
// a Detector need not be closed.
type Detector struct {
	path   string
	conn   zkconn.Config
	scheme string
	log    *slog.Logger

	mu      sync.Mutex
	current *watch // nil without callers
}

// watch is one session and its results.
type watch struct {
	callers int // guarded by Detector.mu, like the fields below
	leader  string
	err     error         // why the session ended
	updated chan struct{} // closed when leader or err changes

	cancel context.CancelFunc
	ended  chan struct{}
}

var _ mesosutil.MasterDetector = (*Detector)(nil)

// Options configure a Detector. The zero value means the defaults.
type Options struct {
	// HTTPS returns masters as https:// URLs with host names instead of IP
	// addresses, as their certificates require.
	HTTPS bool
	// Session is how long ZooKeeper keeps the session of a silent client.
	// Default 10 s, as in Mesos.
	Session time.Duration
	Logger  *slog.Logger // default slog.Default()
}

// New creates the detector for a zk:// master.
func New(m mesosutil.Master, o Options) (*Detector, error) {
	if !m.ZooKeeper {
		return nil, fmt.Errorf("zkmaster: %v is not a zk:// URL", m)
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	d := &Detector{
		path: m.Path, log: o.Logger,
		conn: zkconn.Config{Servers: m.Hosts, Session: o.Session, Logger: o.Logger},
	}
	d.conn.User, d.conn.Password = m.Auth()
	if o.HTTPS {
		d.scheme = "https://"
	}
	return d, nil
}

// Detect waits until there is a leading master that differs from previous[0], and returns it as the only element.
// It fails with ctx.Err() or a ZooKeeper error such as zkconn.ErrUnreachable, after which it may be called again.
func (d *Detector) Detect(ctx context.Context, previous []string) ([]string, error) {
	w := d.join()
	defer d.leave(w)
	for {
		d.mu.Lock()
		leader, err, updated := w.leader, w.err, w.updated
		d.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case leader != "" && (len(previous) == 0 || leader != previous[0]):
			return []string{leader}, nil
		}
		select {
		case <-updated:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// join returns the current session, or starts one.
func (d *Detector) join() *watch {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current == nil || d.current.err != nil {
		ctx, cancel := context.WithCancel(context.Background())
		w := &watch{updated: make(chan struct{}), cancel: cancel, ended: make(chan struct{})}
		d.current = w
		go func() {
			defer close(w.ended)
			d.publish(w, "", d.follow(ctx, w))
		}()
	}
	d.current.callers++
	return d.current
}

// leave ends the session after its last caller.
func (d *Detector) leave(w *watch) {
	d.mu.Lock()
	w.callers--
	last := w.callers == 0
	if last && d.current == w {
		d.current = nil
	}
	d.mu.Unlock()
	if last {
		w.cancel()
		<-w.ended
	}
}

func (d *Detector) publish(w *watch, leader string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if leader == w.leader && err == nil {
		return
	}
	if leader != "" {
		d.log.Info("leading Mesos master found in ZooKeeper", "master", leader, "path", d.path)
	}
	w.leader, w.err = leader, err
	close(w.updated)
	w.updated = make(chan struct{})
}

// follow reports each new leader until the session fails or ctx ends.
func (d *Detector) follow(ctx context.Context, w *watch) error {
	conn, err := zkconn.Dial(ctx, d.conn)
	if err != nil {
		return d.failed(ctx, err)
	}
	defer conn.Close()
	for {
		leader, changed, err := d.readLeader(conn)
		if err != nil {
			return d.failed(ctx, err)
		}
		d.publish(w, leader, nil)
		select {
		case e := <-changed:
			if e.Err != nil {
				return d.failed(ctx, e.Err)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// failed prefers ctx's error, because canceling ctx closes the connection, which fails every request.
func (d *Detector) failed(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("find the leading Mesos master in ZooKeeper: %w", err)
}

// readLeader returns the current leader, or "", and a channel that signals a change in the election.
func (d *Detector) readLeader(conn *zkconn.Conn) (leader string, changed <-chan zkconn.Event, err error) {
	for {
		names, changed, err := conn.ChildrenW(d.path)
		if errors.Is(err, zkconn.ErrNoNode) {
			// The first master creates the path.
			found, created, err := conn.ExistsW(d.path)
			if err == nil && found {
				continue
			}
			return "", created, err
		}
		if err != nil {
			return "", nil, err
		}
		name := leading(names)
		if name == "" {
			return "", changed, nil
		}
		data, _, err := conn.Get(path.Join(d.path, name))
		if errors.Is(err, zkconn.ErrNoNode) {
			continue // it was deleted meanwhile
		}
		if err != nil {
			return "", nil, err
		}
		address, err := d.address(name, data)
		if err != nil {
			// The next leader may be readable.
			d.log.Warn("the data of the leading Mesos master is invalid", "node", path.Join(d.path, name), "error", err)
			return "", changed, nil
		}
		return d.scheme + address, changed, nil
	}
}

// leading returns the name of the leader's node, or "".
func leading(names []string) string {
	masters := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, _, ok := parseName(name)
		return !ok
	})
	if len(masters) == 0 {
		return ""
	}
	return slices.MinFunc(masters, func(a, b string) int {
		_, m, _ := parseName(a)
		_, n, _ := parseName(b)
		return int(m - n)
	})
}
