package upload

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

const (
	// restoreRetention is how long files stay without a record around a restore. The backup's files wait for its state
	// to be installed, and the other files for the operator to undo a mistake. Retention is not persisted, so a node
	// that starts renews it for all its files.
	restoreRetention = time.Hour
	// updatesPerEntry is the maximum number of files in one UpdateFiles command.
	updatesPerEntry = 500
	// scrubInterval is the pause between two verifications of all copies on this node.
	scrubInterval = 24 * time.Hour
)

// Run maintains the files until ctx is done. It runs four loops, each in its own goroutine: repair fetches missing
// copies, scrub finds damaged ones, audit counts them and updates the records, and sweep deletes those without a
// record. While there are no files, it contacts no other node.
func (s *Store) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, pass := range []func(context.Context) error{s.repair, s.scrub, s.audit} {
		wg.Go(func() {
			for ctx.Err() == nil {
				s.endPass(ctx, pass(ctx))
			}
		})
	}
	var restarted <-chan struct{}
	for ctx.Err() == nil {
		var err error
		restarted, err = s.sweep(ctx, restarted)
		s.endPass(ctx, err)
	}
	wg.Wait()
}

// endPass logs the error of a pass, if any, and waits until the next pass is due.
func (s *Store) endPass(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.cfg.Logger.Debug("the maintenance of uploaded files will be retried", "error", err)
	}
	// A pass looks at every file, so the pause grows with their number.
	retry.Sleep(ctx, retry.UntilTick(time.Second)+time.Duration(s.health.Load().files)*2*time.Millisecond)
}

// repair fetches the files that this node lacks or cannot read, and rewrites those that are not encrypted with the
// current key. It goes on after an error, and returns the first one.
func (s *Store) repair(ctx context.Context) (firstErr error) {
	for _, f := range distinctFiles(s.cfg.State.View()) {
		if ctx.Err() == nil && s.disk.needsRepair(f.SHA256) {
			firstErr = cmp.Or(firstErr, s.fetch(ctx, f))
		}
	}
	s.repairErr.Store(new(firstErr))
	return firstErr
}

// fetch writes a new local copy of f. The source may be this node's old copy, which is how a file is encrypted again.
func (s *Store) fetch(ctx context.Context, f fsm.File) error {
	in, err := s.disk.reserve(f.SHA256, f.Size)
	if err != nil {
		return err
	}
	defer in.release()
	r, err := s.open(ctx, f)
	if err != nil {
		return err
	}
	defer r.Close()
	defer context.AfterFunc(ctx, func() { r.Close() })() // interrupts the transfer when ctx is done
	return in.store(r, 0)                                // the file has a record, so it needs no retention
}

// scrub verifies all of this node's copies, which deletes the damaged ones, so that they are repaired and no longer
// counted. It then sleeps for scrubInterval.
func (s *Store) scrub(ctx context.Context) error {
	hashes, err := s.disk.list()
	if err == nil && len(hashes) > 0 {
		_, err = s.linearizedView(ctx) // after a start, the records are yet to be applied
	}
	if err != nil {
		return err
	}
	for _, hash := range hashes {
		if f, found := s.cfg.State.View().AnyFile(hash); found && !f.Lost && ctx.Err() == nil {
			began := time.Now()
			if err := s.disk.verify(ctx, hash, f.Size); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Warn("cannot verify an uploaded file", "sha256", hash, "error", err)
			}
			retry.Sleep(ctx, 9*time.Since(began)) // use a tenth of the disk's time, and leave the rest to the log
		}
	}
	retry.Sleep(ctx, scrubInterval)
	return nil
}

// sweep deletes this node's files that have no record. It never decides that on the local state alone, which may be
// lagging.
//
// lastRestarted is the fsm.Feed.Restarted channel that the previous sweep has returned. A different channel means that the
// node has just started or that a snapshot has replaced the state, as in a restore. All files are then retained for
// restoreRetention.
func (s *Store) sweep(ctx context.Context, lastRestarted <-chan struct{}) (restarted <-chan struct{}, err error) {
	began := s.cfg.Clock()
	stored, err := s.disk.list()
	if err != nil {
		return lastRestarted, err
	}
	unrecorded := func(v *fsm.View) []string {
		return slices.DeleteFunc(slices.Clone(stored), func(hash string) bool { _, found := v.AnyFile(hash); return found })
	}
	var garbage []string
	if len(stored) > 0 && len(unrecorded(s.cfg.State.View())) > 0 { // only then is a linearizable read worth its cost
		v, err := s.linearizedView(ctx)
		if err != nil {
			return lastRestarted, err
		}
		garbage = unrecorded(v)
	}
	restarted = s.cfg.State.Feed().Restarted()
	if restarted != lastRestarted {
		s.disk.retain(restoreRetention, stored...)
	}
	return restarted, s.disk.remove(garbage, began)
}

// audit counts the copies. On the leader, it also updates the records: it expires unused files, and marks a file as
// lost if no member has it, or as offline if a member that has not responded may have it. It clears those marks when a
// copy turns up.
func (s *Store) audit(ctx context.Context) error {
	if err := s.countMu.Acquire(ctx); err != nil {
		return err
	}
	files, nodes := s.countCopies(ctx)
	s.countMu.Unlock()
	if !s.cfg.Log.IsLeader() {
		return nil
	}
	// Disks can be wiped, so any node that doesn't respond may have the last copy.
	allResponded := !slices.ContainsFunc(nodes, func(n *inventory) bool { return !n.responded })
	now := s.cfg.LogTime().UnixMilli()
	for batch := range slices.Chunk(files, updatesPerEntry) {
		update := new(fsmpb.UpdateFiles)
		for _, f := range batch {
			record := &fsmpb.File{Sha256: f.SHA256, User: f.User, UsedMs: f.UsedMs}
			if !nodes.anyHas(f.SHA256) {
				record.Lost = allResponded || f.Lost
				record.Offline = !record.Lost
			}
			switch {
			case f.Expired(now):
				update.Expire = append(update.Expire, record)
			case record.Lost != f.Lost || record.Offline != f.Offline:
				update.Mark = append(update.Mark, record)
			}
		}
		if len(update.Expire)+len(update.Mark) > 0 {
			if err := s.propose(ctx, fsmpb.NumberUpdateFiles, update); err != nil {
				return err
			}
		}
	}
	return nil
}
