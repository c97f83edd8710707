package nodeadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

const (
	// minRetryDelay is the first delay after a failure.
	minRetryDelay = 250 * time.Millisecond
	// maxDelay limits the time until a retry, and until a deleted backup or a jump of the clock is noticed.
	maxDelay = 30 * time.Second
	// notReadyRetryDelay limits the time until a retry while the node waits for its cluster.
	notReadyRetryDelay = 2 * time.Second
	// notReadyGrace is how long the node may wait for its cluster before that is reported as a problem. Every start and
	// every election causes a short wait.
	notReadyGrace = 5 * time.Second
	// stopTimeout is how long Run waits for an interrupted backup to delete its temporary file.
	stopTimeout = time.Second
	// An attempt is reported as stuck once it has taken a whole interval, clamped to minStuckTimeout and
	// maxStuckTimeout.
	minStuckTimeout, maxStuckTimeout = 10 * time.Second, 10 * time.Minute
)

// errAwaitsRestore keeps an empty cluster from saving backups in a directory that has those of another cluster. The
// empty cluster may be the other one's replacement, waiting for one of those backups to be restored.
var errAwaitsRestore = errors.New("this cluster is empty, and the directory has backups of another; " +
	"backups begin after a restore or the first use")

// AwaitsRestore reports whether a SaverStatus.Problem only says that the cluster is empty, and may be waiting for a restore.
// It reads the text, because that is all that members of 0.9.0 announce.
func AwaitsRestore(problem string) bool { return strings.HasSuffix(problem, errAwaitsRestore.Error()) }

// notReadyError means that the node's cluster, rather than the directory, prevents a backup.
type notReadyError struct{ error }

// SaverConfig configures a Saver.
type SaverConfig struct {
	BackupOptions
	NodeID string
	// If Dir is on the same disk as DataDir, a backup leaves MinFree bytes free for the log, or a quarter of the disk
	// if that is less.
	DataDir string
	MinFree int64
	Logger  *slog.Logger
	Program Program // only its Contents is used
	KeyFile string  // opens the backups that release 0.6.0 has encrypted, which have no label
}

// BackupSource is the node whose state is saved.
type BackupSource interface {
	// Cluster returns the ID of the cluster, or "" if it has none yet.
	Cluster() string
	// Ready catches up with the cluster, and returns an error if no backup may be saved now.
	Ready(ctx context.Context) error
	// Empty reports whether the state holds nothing that users have put there.
	Empty() bool
	// Write writes a backup to w.
	Write(ctx context.Context, w io.Writer) error
	// Verify reads back the backup that Write has written to a file.
	Verify(path string) error
}

// SaverStatus describes a node's backups.
type SaverStatus struct {
	Latest  time.Time // when the latest backup was begun; zero if there is none
	File    string    // the path of the latest backup
	Problem string    // what is wrong with the backups, or empty
}

// Saver saves the backups of one node. It is safe for concurrent use, but Run must be called only once.
type Saver struct {
	cfg    SaverConfig
	source BackupSource

	// Only the goroutine of loop uses these fields.
	pruneErr   error  // from the latest attempt to delete old backups
	mountPoint string // where the backup directory's file system is mounted; empty for the root file system

	awaitsRestore atomic.Bool // there is nothing to save, so no backup is overdue

	mu        sync.Mutex // guards the fields below; never held during I/O
	status    SaverStatus
	busySince time.Time // when the running call of saveIfDue began, or zero
}

// NewSaver returns a Saver. It does not touch the directory.
func NewSaver(cfg SaverConfig, source BackupSource) *Saver { return &Saver{cfg: cfg, source: source} }

// Status returns the status of the backups. It never blocks, even if the directory hangs.
func (s *Saver) Status() SaverStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.status
	if err := s.cfg.CheckLocal(); err != nil {
		status.Problem = cmp.Or(status.Problem, err.Error())
	}
	if timeout := min(max(s.cfg.Interval, minStuckTimeout), maxStuckTimeout); !s.busySince.IsZero() && time.Since(s.busySince) > timeout {
		status.Problem = fmt.Sprintf("its backup has taken more than %s; check that %s responds", timeout, s.cfg.Dir)
	}
	return status
}

// Run saves backups until ctx ends. It then returns even if the directory hangs, leaving the blocked goroutine behind.
func (s *Saver) Run(ctx context.Context) {
	if s.cfg.Dir == "" {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.loop(ctx)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(stopTimeout):
	}
}

// loop calls saveIfDue until ctx ends, and retries failures with exponential backoff.
func (s *Saver) loop(ctx context.Context) {
	var failingSince time.Time
	backoff := retry.Exponential{Min: minRetryDelay, Max: min(s.cfg.Interval, maxDelay)}
	for ctx.Err() == nil {
		start := time.Now()
		s.setBusy(start)
		err := s.saveIfDue(ctx)
		s.setBusy(time.Time{})
		s.awaitsRestore.Store(errors.Is(err, errAwaitsRestore))
		delay := time.Until(s.Status().Latest.Add(s.cfg.Interval))
		if err != nil && ctx.Err() == nil {
			failingSince = cmp.Or(failingSince, start)
			notReady := errors.As(err, new(notReadyError))
			if !notReady || time.Since(failingSince) >= notReadyGrace {
				s.setProblem(fmt.Sprintf("it cannot save a backup in %s: %v", s.cfg.Dir, err))
			}
			if notReady || s.awaitsRestore.Load() {
				backoff.Shorten(notReadyRetryDelay)
			}
			delay = backoff.Next()
		} else {
			backoff.Reset()
			failingSince = time.Time{}
		}
		// Sleep at least as long as the attempt took, so that slow backups don't run back to back.
		retry.Sleep(ctx, min(max(delay, time.Since(start)), maxDelay))
	}
}

// saveIfDue saves a backup if one is due, and then deletes the old ones. It reads the directory each time, so it
// notices if a backup has been deleted.
func (s *Saver) saveIfDue(ctx context.Context) error {
	nodeSeries := series{s.source.Cluster(), s.cfg.NodeID}
	if nodeSeries.cluster == "" {
		return notReadyError{errors.New("the node has not joined a cluster yet, or the cluster has no id")}
	}
	if err := s.checkMounted(); err != nil {
		return err
	}
	found, err := nodeSeries.list(s.cfg.Dir)
	if err != nil {
		return err
	}
	partialErr := backupRemove(s.cfg.Dir, found.partial)
	latest := found.latest()
	s.setLatest(nodeSeries, latest)
	if age := time.Since(latest.at); age < 0 || age >= s.cfg.Interval { // negative if the clock was set back
		if err := s.source.Ready(ctx); err != nil {
			return notReadyError{err}
		}
		if len(found.saved) == 0 && found.otherClusters && s.source.Empty() {
			return errAwaitsRestore
		}
		next := entry{latest.number + 1, time.Now().Truncate(time.Second)}
		if err := s.write(ctx, filepath.Join(s.cfg.Dir, nodeSeries.name(next))); err != nil {
			return err
		}
		s.setLatest(nodeSeries, next)
		s.cfg.Logger.Info("saved a backup", "file", s.Status().File)
		s.pruneErr = s.prune(nodeSeries, append(found.saved, next))
	}
	problem := ""
	if err := cmp.Or(s.pruneErr, partialErr); err != nil {
		problem = fmt.Sprintf("it cannot delete an old backup: %v", err)
	}
	s.setProblem(problem)
	return nil
}

// prune deletes all but the latest BackupOptions.Keep backups. It continues after an error, and returns the first one.
func (s *Saver) prune(nodeSeries series, saved []entry) (firstErr error) {
	var paths []string
	for _, e := range saved {
		paths = append(paths, filepath.Join(s.cfg.Dir, nodeSeries.name(e)))
	}
	for i := range len(paths) - s.cfg.Keep {
		firstErr = cmp.Or(firstErr, s.deleteOrSetAside(paths[i], paths[i+1:]))
	}
	return firstErr
}

// deleteOrSetAside deletes a backup, or sets it aside if the later ones lack some of its data.
func (s *Saver) deleteOrSetAside(path string, later []string) error {
	reason, err := Files{Program: s.cfg.Program, KeyFile: s.cfg.KeyFile}.KeepReason(path, later)
	if err != nil {
		return err
	}
	if reason == "" {
		return backupRemove(s.cfg.Dir, []string{filepath.Base(path)})
	}
	kept, err := SetAside(path)
	if err == nil {
		s.cfg.Logger.Warn("set an old backup aside; delete it once you no longer need it", "file", kept, "why", reason)
	}
	return err
}

// setBusy records when the running attempt began. The zero time means that none is running.
func (s *Saver) setBusy(since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busySince = since
}

// setLatest records e as the latest backup in the status. The zero entry means that there is none.
func (s *Saver) setLatest(nodeSeries series, e entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Latest, s.status.File = e.at, ""
	if !e.at.IsZero() {
		s.status.File = filepath.Join(s.cfg.Dir, nodeSeries.name(e))
	}
}

// setProblem sets SaverStatus.Problem, and logs the problem if it is a new one.
func (s *Saver) setProblem(problem string) {
	s.mu.Lock()
	before := s.status.Problem
	s.status.Problem = problem
	s.mu.Unlock()
	if problem != "" && problem != before {
		s.cfg.Logger.Warn("this node has a problem with automatic backups, and will try again", "problem", problem)
	}
}

// Register registers the metrics of the backups.
func (s *Saver) Register(r prometheus.Registerer) error {
	return errors.Join(
		r.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "ha_dispatcher_backup_last_success_timestamp_seconds",
			Help: "When this node's latest automatic backup was taken; 0 if it has none.",
		}, func() float64 { return float64(max(0, s.Status().Latest.Unix())) })),
		r.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "ha_dispatcher_backup_interval_seconds",
			Help: "How often this node saves a backup; 0 without --backup-dir, and while an empty cluster may be waiting for a restore.",
		}, s.intervalSeconds)),
	)
}

// intervalSeconds returns the interval for the metric. It is 0 while no backup is expected, so that none counts as
// overdue.
func (s *Saver) intervalSeconds() float64 {
	if s.awaitsRestore.Load() {
		return 0
	}
	return s.cfg.Interval.Seconds()
}
