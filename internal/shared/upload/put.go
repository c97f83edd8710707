package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// uploadHold is how long a stored file waits for its record. It exceeds the timeouts between the two.
const uploadHold = time.Minute

// Check returns the hashes of the files that a user must upload, and keeps the others for another hour. sizes
// is by hash. It returns ErrLimit or ErrNoSpace if the uploads would be refused.
func (s *Store) Check(ctx context.Context, user string, sizes map[string]int64) ([]string, error) {
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Limits.check(v, user, sizes); err != nil {
		return nil, err
	}
	hashes := slices.Sorted(maps.Keys(sizes))
	var known []*fsmpb.File
	for _, hash := range hashes {
		if _, found := v.File(hash, user); found {
			known = append(known, &fsmpb.File{Sha256: hash, User: user})
		}
	}
	if len(known) > 0 {
		if err := s.propose(ctx, fsm.NumberUpdateFiles, &fsmpb.UpdateFiles{Renew: known}); err != nil {
			return nil, err
		}
		if v, err = s.view(ctx); err != nil { // some may have expired just before
			return nil, err
		}
	}
	nodes := s.survey(ctx)
	missing, total := []string{}, int64(0)
	for _, hash := range hashes {
		if f, found := v.File(hash, user); !found || f.Lost || !nodes.majority(func(n *inventory) bool { return n.has(hash) }) {
			missing, total = append(missing, hash), total+sizes[hash]
		}
	}
	if len(missing) > 0 && !nodes.majority(func(n *inventory) bool { return !n.responded || n.Room >= total }) {
		return nil, noRoom(total)
	}
	return missing, nil
}

func noRoom(size int64) error {
	return fmt.Errorf("%w: %s would leave the nodes less than %s; %s, or ask an operator to free some space",
		ErrNoSpace, units.FormatSize(size), sparkconf.UploadMinFreeDisk.Name, elsewhere)
}

// Put stores a user's file on a majority of the nodes, and records it. It checks the limits before it reads
// from r, and is safe to repeat. The contents are required even if the nodes have them, as proof that the user does.
func (s *Store) Put(ctx context.Context, user, hash string, size int64, r io.Reader) error {
	v, err := s.view(ctx)
	if err != nil {
		return err
	}
	done, err := s.pending.admit(v, s.cfg.Limits, &fsm.File{SHA256: hash, User: user, Size: size})
	if err != nil {
		return err
	}
	defer done()
	if err := s.replicate(ctx, request{opPut, hash, size, uploadHold}, r); err != nil {
		return err
	}
	return explainLimit(s.propose(ctx, fsm.NumberAddFile, &fsmpb.AddFile{
		File: &fsmpb.File{Sha256: hash, User: user, Size: size}, UserLimit: s.cfg.Limits.User, ClusterLimit: s.cfg.Limits.Cluster,
	}))
}

// target is a member that a file is sent to.
type target struct {
	raftstore.Member
	peer   *peer
	result chan error // the second reply, which comes early if the member fails
	err    error      // why it has dropped out
}

// fanOut sends one file to all members at once. It continues for as long as a majority does.
type fanOut struct {
	size    int64
	targets []*target
}

// replicate returns once a majority of the voters has verified and synced a file.
func (s *Store) replicate(ctx context.Context, q request, r io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the connections
	out := &fanOut{size: q.Size}
	var connecting sync.WaitGroup
	for _, m := range s.cfg.Log.Status().Members {
		t := &target{Member: m, result: make(chan error, 1)}
		out.targets = append(out.targets, t)
		connecting.Go(func() {
			if t.peer, _, t.err = s.call(ctx, m, q); t.err == nil {
				go t.awaitResult()
			}
		})
	}
	connecting.Wait()
	if err := out.err(); err != nil {
		return err
	}
	n, err := io.CopyBuffer(out, io.LimitReader(r, q.Size), make([]byte, bufferSize))
	if err := out.err(); err != nil {
		return err
	}
	if n < q.Size {
		return fmt.Errorf("%w: the transfer ended after %d of %d bytes: %w", ErrUnavailable, n, q.Size, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	defer time.AfterFunc(stallTimeout, cancel).Stop()
	for _, t := range out.targets {
		if t.err == nil {
			t.err = <-t.result
		}
	}
	return out.err()
}

// awaitResult waits for as long as the transfer takes, and then ends it.
func (t *target) awaitResult() {
	patient := peer{conn: t.peer.conn, timeout: 24 * time.Hour}
	_, err := patient.awaitReply()
	t.result <- err
	t.peer.Close()
}

func (f *fanOut) Write(p []byte) (int, error) {
	for _, t := range f.targets {
		if t.err != nil {
			continue
		}
		if _, t.err = t.peer.Write(p); t.err != nil {
			t.peer.Close()
			if why := <-t.result; !errors.Is(t.err, os.ErrDeadlineExceeded) {
				t.err = cmp.Or(why, t.err)
			}
		}
	}
	return len(p), f.err()
}

// err returns nil while a majority is left.
func (f *fanOut) err() error {
	if majority(f.targets, func(t *target) (voter, agrees bool) { return t.Voter, t.err == nil }) {
		return nil
	}
	var reasons []string
	for _, t := range f.targets {
		switch {
		case errors.Is(t.err, ErrMismatch):
			return ErrMismatch
		case errors.Is(t.err, ErrNoSpace):
			return noRoom(f.size)
		case t.err != nil:
			reasons = append(reasons, t.ID+": "+t.err.Error())
		}
	}
	return fmt.Errorf("%w: a majority is needed (%s)", ErrUnavailable, strings.Join(reasons, "; "))
}

// majority reports whether more than half of the voters agree.
func majority[M any](members []M, ask func(M) (voter, agrees bool)) bool {
	lead := 0
	for _, m := range members {
		switch voter, agrees := ask(m); {
		case voter && agrees:
			lead++
		case voter:
			lead--
		}
	}
	return lead > 0
}
