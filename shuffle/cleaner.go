package shuffle

import (
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/registry"
)

// An application is cleaned up in two steps, each on its own goroutine. runCleaner removes an expired application from
// the registry, which records the application's directories as pending removals. deleteDirs then deletes those
// directories. The pending removals are stored in the database, so the deletion continues after a restart.

// runCleaner does the service's periodic work until ctx is done. At startup and after each tick of either ticker, it
// removes the applications whose driver has gone silent, and saves the registry. Every CleanerInterval, it wakes
// deleteDirs to retry failed deletions, and every blocks.SweepInterval, it makes the store close unused files.
func (s *Service) runCleaner(ctx context.Context) {
	expire := time.NewTicker(s.cfg.CleanerInterval)
	defer expire.Stop()
	sweep := time.NewTicker(blocks.SweepInterval)
	defer sweep.Stop()
	lastLoggedAside := s.registry.SetAside() // openRegistry has already logged a database that was damaged at startup
	for {
		s.removeExpired()
		if err := s.registry.Save(); err != nil {
			s.log.Error("the database cannot be written, so new executors are refused; check the data directory's disk", "err", err)
		}
		if aside := s.registry.SetAside(); aside != lastLoggedAside {
			s.log.Error("the database of registrations is damaged and was renamed or emptied; a new one is written from memory",
				"file", aside)
			lastLoggedAside = aside
		}
		select {
		case <-expire.C:
			s.wakeRemovals() // to retry failed deletions
		case <-sweep.C:
			s.store.Sweep()
		case <-ctx.Done():
			return
		}
	}
}

// removeExpired removes the applications that have timed out, and schedules their directories for deletion.
func (s *Service) removeExpired() {
	for _, app := range s.registry.Expired() {
		removed, err := s.registry.RemoveExpired(app)
		if err != nil {
			s.log.Error("an application timed out, but removing it failed; will retry", "app", app, "err", err)
			continue
		}
		if removed != nil { // nil if the application has become active again, or is already gone
			s.log.Info("Application timed out. Removing shuffle files.", "app", app)
			s.metrics.expired.Inc()
			s.afterRemoval(app, true, removed)
		}
	}
}

// RemoveApplication forgets an application, for example because its framework has ended. With cleanup, its
// executors' local directories are deleted in the background; if the process exits first, they are deleted after
// the restart.
func (s *Service) RemoveApplication(app string, cleanup bool) error {
	removed, err := s.registry.Remove(app, cleanup)
	if err != nil || removed == nil {
		return err
	}
	s.afterRemoval(app, cleanup, removed)
	return nil
}

// afterRemoval evicts the cached files of a removed application's executors, and wakes deleteDirs.
func (s *Service) afterRemoval(app string, cleanup bool, executors []*registry.Executor) {
	for _, e := range executors {
		s.store.Forget(e.Location)
	}
	s.log.Info("Application removed", "app", app, "cleanup_local_dirs", cleanup, "executors", len(executors))
	s.wakeRemovals()
}

// wakeRemovals makes deleteDirs go through the pending removals again. It never blocks.
func (s *Service) wakeRemovals() {
	select {
	case s.removalsReady <- struct{}{}:
	default:
	}
}

// deleteDirs deletes the directories of the pending removals one by one, starting with those that an earlier process
// has left. It then waits for wakeRemovals, and repeats this until ctx is done.
func (s *Service) deleteDirs(ctx context.Context) {
	for {
		for _, removal := range s.registry.Pending() {
			if ctx.Err() != nil {
				return
			}
			s.deleteDir(removal)
		}
		select {
		case <-s.removalsReady:
		case <-ctx.Done():
			return
		}
	}
}

// deleteDir carries out one pending removal. It keeps a directory that has been registered again, or that is no longer
// the one that the executor registered. The removal stays pending only if it fails.
func (s *Service) deleteDir(removal registry.Removal) {
	outcome := "deleted"
	var err error
	if s.registry.Claimed(removal) {
		outcome = "kept"
		s.log.Warn("not deleting a directory, because it has been registered again", "app", removal.App, "dir", removal.Dir)
	} else if err = s.removeFromDisk(removal); errors.Is(err, blocks.ErrNotOurs) {
		outcome = "kept"
		s.log.Warn("not deleting a directory, "+
			"because it is not the one that the executor registered", "app", removal.App, "dir", removal.Dir, "err", err)
	} else if err != nil {
		s.metrics.cleanups.WithLabelValues("failed").Inc()
		s.log.Error("deleting a directory failed; will retry", "app", removal.App, "dir", removal.Dir, "err", err)
		return
	}
	s.metrics.cleanups.WithLabelValues(outcome).Inc()
	if outcome == "deleted" {
		s.log.Info("Cleaned up local dir", "app", removal.App, "dir", removal.Dir)
	}
	if err := s.registry.Done(removal); err != nil {
		s.log.Error("a deleted directory could not be removed from the list", "dir", removal.Dir, "err", err)
	}
}

// removeFromDisk deletes the directory of a removal. If its parent is a per-executor directory (see blocks.ExecutorDir)
// that no registered executor uses, the parent is deleted too.
func (s *Service) removeFromDisk(removal registry.Removal) error {
	executorDir := blocks.ExecutorDir(removal.Dir, removal.App, s.cfg.AllowedDirs)
	if executorDir == "" || s.registry.Claimed(registry.Removal{Dir: executorDir}) {
		return blocks.RemoveDir(removal.Dir, removal.ID, s.cfg.AllowedDirs)
	}
	appEnded := !s.registry.Known(removal.App)
	return blocks.RemoveExecutorDir(executorDir, removal.Dir, removal.ID, s.cfg.AllowedDirs, appEnded)
}
