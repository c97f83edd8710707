package backup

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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

const (
	firstRetry = 250 * time.Millisecond
	// maxPause limits the time until a retry, and until a deleted backup or a jump of the clock is noticed.
	maxPause = 30 * time.Second
	// clusterPause limits the time until a retry while the node waits for its cluster.
	clusterPause = 2 * time.Second
	// clusterGrace is how long that wait may last before it is reported. Every start and election causes a short one.
	clusterGrace = 5 * time.Second
	// stopWait is how long a stopping node waits for its partial file to be deleted.
	stopWait = time.Second
	// A round is reported as stuck once it has taken a whole interval, within these limits.
	minStuck, maxStuck = 10 * time.Second, 10 * time.Minute
)

var errAwaitsRestore = errors.New("this cluster is empty, and the directory has backups of another; " +
	"backups begin after a restore or the first use")

// AwaitsRestore reports whether a Status.Problem only says that the cluster was empty.
func AwaitsRestore(problem string) bool { return strings.HasSuffix(problem, errAwaitsRestore.Error()) }

// notReadyError means that the node's cluster, rather than the directory, prevents a backup.
type notReadyError struct{ error }

// Config configures a Saver.
type Config struct {
	Options
	NodeID string
	// MinFree bytes, but no more than a quarter of the disk, are left free if Dir is on the disk of DataDir.
	DataDir string
	MinFree int64
	Logger  *slog.Logger
	Program nodeadmin.Program // only its Contents is used
	KeyFile string            // opens the backups that 0.6.0 has encrypted, which have no label
}

// Source is the node whose state is saved.
type Source interface {
	// Cluster returns the id of the cluster, or "" if it has none yet.
	Cluster() string
	// Ready catches up with the cluster, and returns an error if no backup may be saved now.
	Ready(ctx context.Context) error
	// Empty reports whether the state holds nothing that users have put there.
	Empty() bool
	Write(ctx context.Context, w io.Writer) error
	Verify(path string) error
}

// Status describes a node's backups.
type Status struct {
	Latest  time.Time // when the latest backup was begun; zero if there is none
	File    string    // its path
	Problem string
}

// Saver saves the backups of one node.
type Saver struct {
	cfg        Config
	source     Source
	pruneErr   error  // from the latest attempt to delete old backups
	mountPoint string // of the directory; empty for the root file system

	awaitsRestore atomic.Bool // there is nothing to save, so no backup is overdue

	mu        sync.Mutex // never held during I/O
	status    Status
	busySince time.Time // zero between rounds
}

// New returns a Saver. It does not touch the directory.
func New(cfg Config, source Source) *Saver { return &Saver{cfg: cfg, source: source} }

// Status returns at once, even if the directory hangs.
func (s *Saver) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.status
	if err := s.cfg.CheckLocal(); err != nil {
		status.Problem = cmp.Or(status.Problem, err.Error())
	}
	if limit := min(max(s.cfg.Interval, minStuck), maxStuck); !s.busySince.IsZero() && time.Since(s.busySince) > limit {
		status.Problem = fmt.Sprintf("its backup has taken more than %s; check that %s responds", limit, s.cfg.Dir)
	}
	return status
}

// Run saves backups until ctx ends. It then returns even if the directory hangs.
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
	case <-time.After(stopWait):
	}
}

func (s *Saver) loop(ctx context.Context) {
	var failingSince time.Time
	backoff := retry.Exponential{Min: firstRetry, Max: min(s.cfg.Interval, maxPause)}
	for ctx.Err() == nil {
		began := time.Now()
		s.setBusy(began)
		err := s.round(ctx)
		s.setBusy(time.Time{})
		s.awaitsRestore.Store(errors.Is(err, errAwaitsRestore))
		pause := time.Until(s.Status().Latest.Add(s.cfg.Interval))
		if err != nil && ctx.Err() == nil {
			failingSince = cmp.Or(failingSince, began)
			notReady := errors.As(err, new(notReadyError))
			if !notReady || time.Since(failingSince) >= clusterGrace {
				s.setProblem(fmt.Sprintf("it cannot save a backup in %s: %v", s.cfg.Dir, err))
			}
			if notReady || s.awaitsRestore.Load() {
				backoff.Shorten(clusterPause)
			}
			pause = backoff.Next()
		} else {
			backoff.Reset()
			failingSince = time.Time{}
		}
		retry.Sleep(ctx, min(max(pause, time.Since(began)), maxPause)) // slow backups must not run back to back
	}
}

// round saves a backup if one is due, and then deletes the old ones.
func (s *Saver) round(ctx context.Context) error {
	own := series{s.source.Cluster(), s.cfg.NodeID}
	if own.cluster == "" {
		return notReadyError{errors.New("the node has not joined a cluster yet, or the cluster has no id")}
	}
	if err := s.checkMounted(); err != nil {
		return err
	}
	found, err := own.list(s.cfg.Dir)
	if err != nil {
		return err
	}
	partialErr := remove(s.cfg.Dir, found.partial)
	latest := found.latest()
	s.setLatest(own, latest)
	if age := time.Since(latest.at); age < 0 || age >= s.cfg.Interval { // negative if the clock was set back
		if err := s.source.Ready(ctx); err != nil {
			return notReadyError{err}
		}
		if len(found.saved) == 0 && found.otherClusters && s.source.Empty() {
			return errAwaitsRestore
		}
		next := entry{latest.number + 1, time.Now().Truncate(time.Second)}
		if err := s.write(ctx, filepath.Join(s.cfg.Dir, own.name(next))); err != nil {
			return err
		}
		s.setLatest(own, next)
		s.cfg.Logger.Info("saved a backup", "file", s.Status().File)
		s.pruneErr = s.prune(own, append(found.saved, next))
	}
	problem := ""
	if err := cmp.Or(s.pruneErr, partialErr); err != nil {
		problem = fmt.Sprintf("it cannot delete an old backup: %v", err)
	}
	s.setProblem(problem)
	return nil
}

// prune deletes all but the latest backups. It returns the first error.
func (s *Saver) prune(own series, saved []entry) (first error) {
	var paths []string
	for _, e := range saved {
		paths = append(paths, filepath.Join(s.cfg.Dir, own.name(e)))
	}
	for i := range len(paths) - s.cfg.Keep {
		first = cmp.Or(first, s.retire(paths[i], paths[i+1:]))
	}
	return first
}

// retire deletes a backup, or sets it aside if the later ones lack some of its data.
func (s *Saver) retire(path string, later []string) error {
	why, err := nodeadmin.Files{Program: s.cfg.Program, KeyFile: s.cfg.KeyFile}.WhyKeep(path, later)
	if err != nil {
		return err
	}
	if why == "" {
		return remove(s.cfg.Dir, []string{filepath.Base(path)})
	}
	kept, err := nodeadmin.SetAside(path)
	if err == nil {
		s.cfg.Logger.Warn("set an old backup aside; delete it once you no longer need it", "file", kept, "why", why)
	}
	return err
}

func (s *Saver) setBusy(since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busySince = since
}

func (s *Saver) setLatest(own series, e entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Latest, s.status.File = e.at, ""
	if !e.at.IsZero() {
		s.status.File = filepath.Join(s.cfg.Dir, own.name(e))
	}
}

func (s *Saver) setProblem(problem string) {
	s.mu.Lock()
	before := s.status.Problem
	s.status.Problem = problem
	s.mu.Unlock()
	if problem != "" && problem != before {
		s.cfg.Logger.Warn("this node has a problem with automatic backups, and will try again", "problem", problem)
	}
}

// Register exports the metrics of the backups.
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

func (s *Saver) intervalSeconds() float64 {
	if s.awaitsRestore.Load() {
		return 0
	}
	return s.cfg.Interval.Seconds()
}
