package zookeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file finds the leading Mesos master in ZooKeeper.
//
// Masters elect their leader with ephemeral sequential nodes below the path of a zk:// URL, and the node with the
// lowest number is the leader's. A node such as json.info_0000000012 contains a MasterInfo in JSON. A node such as
// info_0000000011, from a master before Mesos 0.24, contains the same message as protobuf. Other nodes, such as those
// of Mesos' replicated log, are ignored.
//
// NewDetector creates a Detector for the Detector field of mesosutil/scheduler.Config.

// ErrNoMaster means that ZooKeeper responds, but names no usable master at the path.
var ErrNoMaster = errors.New("no Mesos master is registered in ZooKeeper")

const (
	// electionTimeout is how long Detect waits for a first master before it reports that there is none.
	electionTimeout = 2 * time.Second
	// reconnectDelay keeps a server that drops every session from causing a busy loop.
	reconnectDelay = 100 * time.Millisecond
)

// Detector follows the election of the Mesos masters. It is safe for concurrent use. All concurrent calls share one
// session with ZooKeeper, which ends with the last of them, so a Detector need not be closed.
type Detector struct {
	path   string
	conn   Config
	scheme string // the prefix of each address: "https://" or empty
	log    *slog.Logger

	public      atomic.Bool // checkAccess has read the election without the password
	warnPrivate sync.Once

	mu      sync.Mutex // guards the fields below, and the state of each watch
	current *watch     // nil without callers
	warned  bool       // the current outage has been logged
}

// watch is the state of the election, as one goroutine follows it on behalf of all concurrent callers.
type watch struct {
	// Detector.mu guards these fields.
	callers int
	leader  string        // the leader's address, or empty
	err     error         // why there is no leader
	updated chan struct{} // closed and replaced when leader or err changes

	cancel context.CancelFunc // stops the goroutine
	ended  chan struct{}      // closed when the goroutine has ended
}

// failed reports whether the watch has given up. It continues after ErrNoMaster, because a master may appear. The
// caller must hold Detector.mu.
func (w *watch) failed() bool { return w.err != nil && !errors.Is(w.err, ErrNoMaster) }

var _ mesosutil.MasterDetector = (*Detector)(nil)

// DetectorOptions configure a Detector. The zero value means the defaults.
type DetectorOptions struct {
	// HTTPS returns masters as https:// URLs with host names instead of IP
	// addresses, as their certificates require.
	HTTPS bool
	// Session is how long ZooKeeper keeps the session of a silent client.
	// Default 10 s, as in Mesos.
	Session time.Duration
	Logger  *slog.Logger // default slog.Default()
}

// NewDetector creates the detector for a zk:// master.
func NewDetector(m mesosutil.Master, o DetectorOptions) (*Detector, error) {
	if !m.ZooKeeper {
		return nil, fmt.Errorf("%v is not a zk:// URL", m)
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	d := &Detector{
		path: m.Path, log: o.Logger,
		conn: Config{Servers: m.Hosts, Session: o.Session, Logger: o.Logger},
	}
	d.conn.User, d.conn.Password = m.Auth()
	if o.HTTPS {
		d.scheme = "https://"
	}
	return d, nil
}

// Detect waits until there is a leading master that differs from previous[0], and returns it as the only element.
// It fails with ctx.Err() or a ZooKeeper error such as ErrUnreachable, after which it may be called again.
// Without a previous master, it also fails with ErrNoMaster if none appears soon.
func (d *Detector) Detect(ctx context.Context, previous []string) ([]string, error) {
	if len(previous) > 0 {
		return d.await(ctx, previous[0], nil)
	}
	return d.await(ctx, "", time.After(electionTimeout))
}

// Leader is like Detect, for callers that do not retry. It waits for a master until ctx is done, and then returns an
// error that says why there is none.
func (d *Detector) Leader(ctx context.Context) ([]string, error) { return d.await(ctx, "", nil) }

// await waits for a leader other than previous. Once timeout has fired, an election without masters is an error.
// timeout may be nil.
func (d *Detector) await(ctx context.Context, previous string, timeout <-chan time.Time) ([]string, error) {
	w := d.join()
	defer d.leave(w)
	timedOut := false
	for {
		d.mu.Lock()
		leader, err, failed, updated := w.leader, w.err, w.failed(), w.updated
		d.mu.Unlock()
		switch {
		case failed, timedOut && err != nil:
			return nil, err
		case leader != "" && leader != previous:
			return []string{leader}, nil
		case err != nil && ctx.Err() != nil:
			return nil, fmt.Errorf("%w (%w)", err, ctx.Err())
		case ctx.Err() != nil:
			return nil, fmt.Errorf("wait for ZooKeeper: %w", ctx.Err())
		}
		select {
		case <-updated:
		case <-timeout:
			timedOut = true
		case <-ctx.Done():
		}
	}
}

// join registers a caller with the current watch, and starts a new watch if there is none or it has failed. The caller
// must call leave.
func (d *Detector) join() *watch {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current == nil || d.current.failed() {
		ctx, cancel := context.WithCancel(context.Background())
		w := &watch{updated: make(chan struct{}), cancel: cancel, ended: make(chan struct{})}
		d.current = w
		go func() {
			defer close(w.ended)
			if err := d.follow(ctx, w); ctx.Err() == nil {
				d.publish(w, "", fmt.Errorf("find the leading Mesos master in ZooKeeper: %w", err))
			}
		}()
	}
	d.current.callers++
	return d.current
}

// leave unregisters a caller. The last caller stops the watch, and waits until its goroutine has ended.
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

// publish records the leader, or the reason why there is none, and wakes the watch's callers. It logs each new leader,
// but only the first error of an outage.
func (d *Detector) publish(w *watch, leader string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if leader == w.leader && err == nil {
		return
	}
	if leader != "" {
		d.log.Info("leading Mesos master found in ZooKeeper", "master", leader, "path", d.path)
	} else if !d.warned {
		d.log.Warn("cannot follow the election of the Mesos masters", "error", err)
	}
	d.warned = leader == ""
	w.leader, w.err = leader, err
	close(w.updated)
	w.updated = make(chan struct{})
}

// follow publishes the state of the election, and replaces each session that is lost. It returns when ctx is done or
// ZooKeeper cannot be read.
func (d *Detector) follow(ctx context.Context, w *watch) error {
	for {
		if didRead, err := d.followSession(ctx, w); !didRead || !errors.Is(err, ErrLost) {
			return err
		}
		if !retry.Sleep(ctx, reconnectDelay) {
			return ctx.Err()
		}
	}
}

// followSession follows the election with one session, until an error occurs. didRead reports whether it has read the
// election at least once.
func (d *Detector) followSession(ctx context.Context, w *watch) (didRead bool, err error) {
	conn, err := Dial(ctx, d.conn)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	for {
		leader, changed, err := d.readLeader(conn)
		if err != nil && !errors.Is(err, ErrNoMaster) {
			return didRead, err
		}
		didRead = true
		if leader != "" && d.IsPrivate() {
			d.checkAccess(ctx)
		}
		d.publish(w, leader, err)
		d.awaitChange(ctx, changed)
	}
}

// awaitChange waits for a change in the election, or for the end of the session, which fails the next read. Meanwhile it
// repeats a check of the access that has failed, because ZooKeeper may only have been slow.
func (d *Detector) awaitChange(ctx context.Context, changed <-chan Event) {
	for backoff := (retry.Backoff{Min: 5 * time.Second, Max: 10 * time.Minute}); d.IsPrivate(); {
		select {
		case <-changed:
			return
		case <-time.After(backoff.Next()):
			d.checkAccess(ctx)
		}
	}
	<-changed
}

// IsPrivate reports whether it may take the password to read the election: there is one, and no read without it has
// succeeded. The first is tried before Detect returns its first master.
func (d *Detector) IsPrivate() bool { return d.conn.User != "" && !d.public.Load() }

// checkAccess tries to read the election without the password. Any error but ErrNoMaster counts as a refusal, because a
// ZooKeeper that enforces authentication just closes the session.
func (d *Detector) checkAccess(ctx context.Context) {
	anonymous := d.conn
	anonymous.User, anonymous.Password = "", ""
	anonymous.DialTimeout = electionTimeout // the leader is published only afterward
	conn, err := Dial(ctx, anonymous)
	if err == nil {
		defer conn.Close()
		_, _, err = d.readLeader(conn)
	}
	if errors.Is(err, ErrNoMaster) { // that is no refusal, but it does not show that the masters' nodes can be read either
		return
	}
	d.public.Store(err == nil)
	if err != nil && ctx.Err() == nil {
		d.warnPrivate.Do(func() {
			d.log.Warn("drivers cannot read the election of the Mesos masters, so those without the plug-in get the leading master's "+
				"address, and cannot follow a change of it; let everyone read the path in ZooKeeper",
				"path", d.path, "error", err)
		})
	}
}

// noMasterError returns an ErrNoMaster that says what is wrong with the path.
func (d *Detector) noMasterError(problem string) error {
	return fmt.Errorf("%w: the path %s %s; check that the masters are running, and that their --zk has the same path", ErrNoMaster, d.path, problem)
}

// readLeader returns the address of the current leader, or an error that wraps ErrNoMaster. In both cases, changed
// signals the next change in the election. Any other error comes from ZooKeeper.
func (d *Detector) readLeader(conn *Conn) (leader string, changed <-chan Event, err error) {
	for {
		names, changed, err := conn.ChildrenW(d.path)
		if errors.Is(err, ErrNoNode) {
			// The first master creates the path.
			found, created, err := conn.ExistsW(d.path)
			if err != nil {
				return "", nil, err
			}
			if found {
				continue
			}
			return "", created, d.noMasterError("does not exist")
		}
		if err != nil {
			return "", nil, err
		}
		name := leaderNode(names)
		if name == "" {
			return "", changed, d.noMasterError("has no masters")
		}
		data, _, err := conn.Get(path.Join(d.path, name))
		if errors.Is(err, ErrNoNode) {
			continue // the master has left since the listing
		}
		if err != nil {
			return "", nil, err
		}
		address, err := d.address(name, data)
		if err != nil {
			// Keep watching, because the next leader's node may be readable.
			return "", changed, fmt.Errorf("%w: the leader's node %s is invalid: %w", ErrNoMaster, path.Join(d.path, name), err)
		}
		return d.scheme + address, changed, nil
	}
}

// leaderNode returns the name of the master's node with the lowest sequence number, or "" if there is none.
func leaderNode(names []string) string {
	leader, lowest := "", int64(math.MaxInt64)
	for _, name := range names {
		if _, sequence, ok := parseName(name); ok && sequence < lowest {
			leader, lowest = name, sequence
		}
	}
	return leader
}
