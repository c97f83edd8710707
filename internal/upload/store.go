// Package upload stores users' files on every node, addressed by their SHA-256.
//
// The files are too large for the replicated log, which has only their records (fsm.File). The node that receives a
// file streams it to all members, and proposes its record once a majority has synced it (put.go). In the background,
// each node makes its directory match the records: it fetches the files that it lacks, and deletes those that have no
// record (repair_and_expiry.go). The members talk to each other over the Raft port (peer.go).
package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The errors of a Store, besides those of the log.
var (
	ErrLimit       = errors.New("over the limit for uploads")
	ErrNoSpace     = errors.New("not enough disk space for uploads")
	ErrMismatch    = errors.New("the contents do not match the file's SHA-256 and size")
	ErrNotFound    = errors.New("no such uploaded file")
	ErrUnavailable = errors.New("the nodes cannot store or provide the file")
)

// logTimeout limits one read of or write to the log, including the wait for a leader.
const logTimeout = 10 * time.Second

// Config configures a Store. All fields are required.
type Config struct {
	NodeID string
	Dir    string // the directory for the files; created with the first one
	Limits Limits
	Log    *raftstore.Store
	State  *fsm.State
	Logger *slog.Logger

	// Clock returns the node's wall-clock time. LogTime returns the cluster's log time, by which records expire.
	Clock, LogTime func() time.Time
}

// Store is one node's access to the cluster's uploaded files. It is safe for concurrent use. It does no authorization:
// its callers decide who may read a file.
type Store struct {
	cfg     Config
	sidecar raftstore.Sidecar // connections to the other members, and the keys for encryption
	disk    *disk
	pending pendingUploads
	health  atomic.Pointer[health] // the result of the latest countCopies; never nil
	countMu syncutil.Mutex         // serializes countCopies
	// repairErr points to the first error of the latest repair pass, which is nil if the pass has succeeded.
	repairErr atomic.Pointer[error]
}

// New opens the directory, and begins to serve the requests of other members. The caller must then call Run.
func New(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, sidecar: cfg.Log.Sidecar()}
	var err error
	if s.disk, err = openDisk(cfg, s.sidecar); err != nil {
		return nil, fmt.Errorf("uploaded files: %w", err)
	}
	s.health.Store(new(health))
	s.repairErr.Store(new(error))
	if err := s.sidecar.Handle(s.serve); err != nil {
		return nil, err
	}
	return s, nil
}

// Open returns the contents of a file and their size, from another member if this node lacks them. If the contents are
// damaged, reading fails before the last byte. The error is ErrNotFound, ErrUnavailable, or an error of the log.
func (s *Store) Open(ctx context.Context, hash string) (io.ReadCloser, int64, error) {
	f, found := s.cfg.State.View().AnyFile(hash)
	if !found { // this node may just be lagging
		v, err := s.linearizedView(ctx)
		if err != nil {
			return nil, 0, err
		}
		if f, found = v.AnyFile(hash); !found {
			return nil, 0, ErrNotFound
		}
	}
	r, err := s.open(ctx, f)
	if err != nil && f.Lost {
		err = fmt.Errorf("%w: it is no longer on any node; upload it again", ErrNotFound)
	}
	return r, f.Size, err
}

// open returns the first copy of f that can be opened. It tries this node's copy, and then the other members, beginning
// with the one that was heard from most recently.
func (s *Store) open(ctx context.Context, f fsm.File) (io.ReadCloser, error) {
	if !uploadref.ValidSHA256(f.SHA256) {
		return nil, ErrNotFound
	}
	members := slices.DeleteFunc(s.cfg.Log.Status().Members, func(m raftstore.Member) bool { return m.ID == s.cfg.NodeID })
	slices.SortFunc(members, func(a, b raftstore.Member) int { return b.LastContact.Compare(a.LastContact) })
	ownPosition := 0
	if s.disk.isUnreadable(f.SHA256) { // the local copy may fail halfway, so it is the last resort
		ownPosition = len(members)
	}
	var reasons []string
	for _, m := range slices.Insert(members, ownPosition, raftstore.Member{ID: s.cfg.NodeID}) {
		r, err := s.openOnMember(ctx, m, f)
		if err == nil {
			return r, nil
		}
		reasons = append(reasons, m.ID+": "+err.Error())
	}
	return nil, fmt.Errorf("%w (%s)", ErrUnavailable, strings.Join(reasons, "; "))
}

// openOnMember opens the copy of f on the member m, which may be this node. The reader verifies the contents.
func (s *Store) openOnMember(ctx context.Context, m raftstore.Member, f fsm.File) (io.ReadCloser, error) {
	if m.ID == s.cfg.NodeID {
		return s.disk.open(f.SHA256, f.Size)
	}
	p, _, err := s.call(ctx, m, request{Op: opGet, SHA256: f.SHA256, Size: f.Size})
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{newVerifier(p, f.SHA256, f.Size), p}, nil
}

// Servers returns the URLs from which agents can fetch uploaded files, in the order of the members. It leaves out
// the members that have not announced a URL.
func Servers(members []raftstore.Member, state *fsm.State) (healthy, unhealthy []string) {
	for _, m := range members {
		switch n, _ := state.Node(m.ID); {
		case n.GetRestUrl() == "":
		case m.Healthy:
			healthy = append(healthy, n.RestUrl)
		default:
			unhealthy = append(unhealthy, n.RestUrl)
		}
	}
	return healthy, unhealthy
}

// linearizedView returns a view of the state that includes every command acknowledged so far.
func (s *Store) linearizedView(ctx context.Context) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if err := raftstore.Retry(ctx, s.cfg.Log, func() error { _, err := s.cfg.Log.Linearize(ctx); return err }); err != nil {
		return nil, err
	}
	return s.cfg.State.View(), nil
}

// propose commits a command without an idempotency key, and returns a rejection as an error.
func (s *Store) propose(ctx context.Context, n fsmpb.Number, body proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	r, err := propose.WithRetry(ctx, s.cfg.Log, n, propose.Stamp(s.cfg.Clock(), "", ""), body)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// distinctFiles returns one record for each file that is not lost. Several users can have a record of the same file,
// and those records are adjacent, because v.Files is ordered by hash.
func distinctFiles(v *fsm.View) []fsm.File {
	files := slices.DeleteFunc(slices.Collect(v.Files), func(f fsm.File) bool { return f.Lost })
	return slices.CompactFunc(files, func(a, b fsm.File) bool { return a.SHA256 == b.SHA256 })
}
