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
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file is the write path. A client calls Check to learn which of its files are missing, and Put for each of those.
// Put writes the contents before the record, so a committed record means that a majority had the file.

// uploadRetention is how long a member keeps a file that it has stored, while the file has no record yet. It exceeds
// the timeouts between the two steps, so that sweep cannot delete the file in the meantime.
const uploadRetention = time.Minute

// Check returns the hashes of the files that a user must upload, and renews the user's records of the others for
// another hour. sizes maps each hash to the file's size. A file counts as missing unless the user has a record of it,
// and a majority has a copy. Check returns ErrLimit or ErrNoSpace if the uploads would be rejected.
func (s *Store) Check(ctx context.Context, user string, sizes map[string]int64) ([]string, error) {
	v, err := s.linearizedView(ctx)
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
		if err := s.propose(ctx, fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Renew: known}); err != nil {
			return nil, err
		}
		if v, err = s.linearizedView(ctx); err != nil { // some may have expired just before
			return nil, err
		}
	}
	nodes := s.survey(ctx)
	missing, total := []string{}, int64(0)
	for _, hash := range hashes {
		if f, found := v.File(hash, user); !found || f.Lost || !nodes.hasMajority(func(n *inventory) bool { return n.has(hash) }) {
			missing = append(missing, hash)
			total += sizes[hash]
		}
	}
	// A member that has not responded is presumed to have space.
	if len(missing) > 0 && !nodes.hasMajority(func(n *inventory) bool { return !n.responded || n.Room >= total }) {
		return nil, noSpaceError(total)
	}
	return missing, nil
}

// noSpaceError returns an ErrNoSpace for size bytes, with advice for the user.
func noSpaceError(size int64) error {
	return fmt.Errorf("%w: %s would leave the nodes less than %s; %s, or ask an operator to free some space",
		ErrNoSpace, units.FormatSize(size), sparkconf.UploadMinFreeDisk.Name, storeElsewhere)
}

// Put stores a user's file on a majority of the nodes, and commits its record. It checks the limits before it reads
// from r, and is safe to repeat. The contents are required even if the nodes already have them, as proof that the user
// has them too; otherwise, knowing a hash would be enough to get at another user's file.
func (s *Store) Put(ctx context.Context, user, hash string, size int64, r io.Reader) error {
	v, err := s.linearizedView(ctx)
	if err != nil {
		return err
	}
	done, err := s.pending.admit(v, s.cfg.Limits, &fsm.File{SHA256: hash, User: user, Size: size})
	if err != nil {
		return err
	}
	defer done()
	if err := s.replicate(ctx, request{opPut, hash, size, uploadRetention}, r); err != nil {
		return err
	}
	// The state machine checks the limits again, because uploads on other nodes may have used them up since.
	return explainLimit(s.propose(ctx, fsmpb.NumberAddFile, &fsmpb.AddFile{
		File: &fsmpb.File{Sha256: hash, User: user, Size: size}, UserLimit: s.cfg.Limits.User, ClusterLimit: s.cfg.Limits.Cluster,
	}))
}

// target is a member that a file is being sent to.
type target struct {
	raftstore.Member
	peer   *peer
	result chan error // receives the second reply, which comes early if the member fails
	err    error      // set once the member has dropped out
}

// fanOut is an io.Writer that sends one file to all members. A member that fails drops out, and the transfer continues
// for as long as a majority of the voters is left.
type fanOut struct {
	size    int64
	targets []*target
}

// replicate streams req.Size bytes from r to all members, including this node. It returns nil if a majority of the voters
// has verified and synced the file. After the last byte, it waits for all remaining members, but for at most
// stallTimeout.
func (s *Store) replicate(ctx context.Context, req request, r io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the connections
	out := &fanOut{size: req.Size}
	var connecting sync.WaitGroup
	for _, m := range s.cfg.Log.Status().Members {
		t := &target{Member: m, result: make(chan error, 1)}
		out.targets = append(out.targets, t)
		connecting.Go(func() {
			if t.peer, _, t.err = s.call(ctx, m, req); t.err == nil {
				go t.awaitResult()
			}
		})
	}
	connecting.Wait()
	if err := out.err(); err != nil {
		return err
	}
	n, err := io.CopyBuffer(out, io.LimitReader(r, req.Size), make([]byte, bufferSize))
	if err := out.err(); err != nil {
		return err
	}
	if n < req.Size {
		return fmt.Errorf("%w: the transfer ended after %d of %d bytes: %w", ErrUnavailable, n, req.Size, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	defer time.AfterFunc(stallTimeout, cancel).Stop()
	for _, t := range out.targets {
		if t.err == nil {
			t.err = <-t.result
		}
	}
	return out.err()
}

// awaitResult runs in a goroutine of its own during the transfer. It waits for the member's second reply, and then
// closes the connection, so that an early failure also unblocks a Write. Its own timeout is only a backstop, because
// the transfer may take any time, and replicate closes the connection when it returns.
func (t *target) awaitResult() {
	longWait := peer{conn: t.peer.conn, timeout: 24 * time.Hour}
	_, err := longWait.awaitReply()
	t.result <- err
	t.peer.Close()
}

// Write sends p to each remaining member in turn. It fails only if no majority is left.
func (f *fanOut) Write(p []byte) (int, error) {
	for _, t := range f.targets {
		if t.err != nil {
			continue
		}
		if _, t.err = t.peer.Write(p); t.err != nil {
			t.peer.Close()
			// The member's reply explains the failure better than the broken connection does, unless the write has
			// timed out.
			if replyErr := <-t.result; !errors.Is(t.err, os.ErrDeadlineExceeded) {
				t.err = cmp.Or(replyErr, t.err)
			}
		}
	}
	return len(p), f.err()
}

// err returns nil while a majority of the voters is left, and otherwise the reason why the upload has failed.
func (f *fanOut) err() error {
	if hasMajority(f.targets, func(t *target) (voter, agrees bool) { return t.Voter, t.err == nil }) {
		return nil
	}
	var reasons []string
	for _, t := range f.targets {
		switch {
		case errors.Is(t.err, ErrMismatch):
			return ErrMismatch
		case errors.Is(t.err, ErrNoSpace):
			return noSpaceError(f.size)
		case t.err != nil:
			reasons = append(reasons, t.ID+": "+t.err.Error())
		}
	}
	return fmt.Errorf("%w: a majority is needed (%s)", ErrUnavailable, strings.Join(reasons, "; "))
}

// hasMajority reports whether more than half of the voters among members agree. voteOf tells whether a member
// is a voter, and whether it agrees. Non-voters don't count.
func hasMajority[M any](members []M, voteOf func(M) (voter, agrees bool)) bool {
	margin := 0 // the voters that agree, minus those that don't
	for _, m := range members {
		switch voter, agrees := voteOf(m); {
		case voter && agrees:
			margin++
		case voter:
			margin--
		}
	}
	return margin > 0
}
