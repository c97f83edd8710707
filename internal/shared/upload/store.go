// Package upload stores users' files on every node, by SHA-256.
//
// The log has only their records (fsm.File). The node that receives a file streams it to all members, and
// records it once a majority has synced it. Each node then makes its directory match the records: it fetches
// what it lacks, and deletes what has no record.
package upload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/hold"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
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

// logTimeout limits the wait for a leader.
const logTimeout = 10 * time.Second

// Config configures a Store. All fields are required.
type Config struct {
	NodeID string
	Dir    string // created with the first file
	Limits Limits
	Log    *raftstore.Store
	State  *fsm.State
	Logger *slog.Logger

	Clock, LogTime func() time.Time
}

// Store is one node's access to the cluster's files. It is safe for concurrent use. Its callers decide who may
// read a file.
type Store struct {
	cfg      Config
	host     raftstore.Sidecar
	disk     *disk
	pending  pending
	health   atomic.Pointer[health]
	counting chan struct{} // holds a value while the copies are being counted
	// repairErr is why the latest repair left something undone.
	repairErr atomic.Pointer[error]
}

// New opens the directory, and begins to serve the other members. Call Run next.
func New(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, host: cfg.Log.Sidecar(), counting: make(chan struct{}, 1)}
	var err error
	if s.disk, err = openDisk(cfg, s.host); err != nil {
		return nil, fmt.Errorf("uploaded files: %w", err)
	}
	s.health.Store(new(health))
	s.repairErr.Store(new(error))
	if err := s.host.Handle(s.serve); err != nil {
		return nil, err
	}
	return s, nil
}

// view returns a state that includes everything acknowledged so far.
func (s *Store) view(ctx context.Context) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if err := raftstore.Retry(ctx, s.cfg.Log, func() error { _, err := s.cfg.Log.Linearize(ctx); return err }); err != nil {
		return nil, err
	}
	if s.cfg.Log.MinVersion() < commandset.UploadsSince {
		obstacle := hold.BlockersOf(commandset.UploadsSince, s.cfg.State, s.cfg.Log.Status().Members)
		return nil, &fsm.RefusedError{Code: fsm.CodeConflict, Message: obstacle.Refusal("for uploaded files")}
	}
	return s.cfg.State.View(), nil
}

func (s *Store) propose(ctx context.Context, n fsm.Number, body proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	r, err := propose.WithRetry(ctx, s.cfg.Log, n, propose.Stamp(s.cfg.Clock(), "", ""), body)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// contents returns one record for each distinct file that is not lost.
func contents(v *fsm.View) (files []fsm.File) {
	for f := range v.Files {
		if !f.Lost && (len(files) == 0 || files[len(files)-1].SHA256 != f.SHA256) {
			files = append(files, f)
		}
	}
	return files
}
