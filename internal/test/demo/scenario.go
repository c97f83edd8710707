package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// jobs are the drivers of the scenario: real Spark jobs or plain commands.
type jobs interface {
	// submit submits all drivers and returns their ids, with the supervised one
	// last.
	submit(ctx context.Context) ([]string, error)
	// output returns a line of a driver's stdout that proves that it did its
	// work.
	output(stdout string) string
}

// scenario plays the demo on a cluster, prints its progress, and checks the outcome. Each driver records the start and
// end of its processes in a journal file, which is evidence that does not depend on the dispatcher.
type scenario struct {
	dir     string
	began   time.Time
	cluster *devcluster.Cluster
	client  *client.Client
	work    jobs
}

func newScenario(dir string) *scenario { return &scenario{dir: dir, began: time.Now()} }

// step prints a line of progress with the elapsed time.
func (s *scenario) step(format string, args ...any) {
	fmt.Printf("[%5.1fs] %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// detail prints an indented line below the current step.
func (s *scenario) detail(format string, args ...any) {
	fmt.Printf("         %s\n", fmt.Sprintf(format, args...))
}

// run submits the drivers, kills the leader while they are running, lets them finish, and checks that none was
// restarted.
func (s *scenario) run(ctx context.Context) error {
	s.step("submitting the drivers, one of them supervised and failing on its first attempt")
	ids, err := s.work.submit(ctx)
	if err != nil {
		return err
	}
	pidsBefore, err := s.waitAllRun(ctx, ids)
	if err != nil {
		return err
	}
	if err := s.killLeader(ctx); err != nil {
		return err
	}
	if err := os.WriteFile(s.releaseFile(), nil, 0o600); err != nil {
		return err
	}
	if err := s.waitAllFinish(ctx, ids); err != nil {
		return err
	}
	return s.check(ctx, ids, pidsBefore)
}

// waitAllRun waits until every driver is running, the supervised one in its second attempt. It returns their process
// IDs by driver ID.
func (s *scenario) waitAllRun(ctx context.Context, ids []string) (map[string]int, error) {
	s.step("waiting until all of them run, the supervised one for the second time")
	pids := make(map[string]int)
	err := s.waitUntil(ctx, "drivers to run", func() (string, bool, error) {
		for _, id := range ids {
			d, err := s.client.Get(ctx, id)
			if err != nil {
				return err.Error(), false, nil
			}
			starts := s.journalPIDs(id, "start")
			if d.State != "RUNNING" || len(starts) < len(d.Attempts) || (d.Supervise && len(d.Attempts) < 2) {
				if d.State == "FINISHED" || d.State == "FAILED" || d.State == "ERROR" {
					return "", false, fmt.Errorf("%s is %s too early: %s", id, d.State, d.Reason)
				}
				return fmt.Sprintf("%s is %s, attempt %d", id, d.State, len(d.Attempts)), false, nil
			}
			pids[id] = starts[len(starts)-1]
		}
		return "", true, nil
	})
	for _, id := range ids {
		s.detail("%s runs as process %d", id, pids[id])
	}
	return pids, err
}

// killLeader kills the leader with SIGKILL, and prints how soon the cluster accepts the next submission.
func (s *scenario) killLeader(ctx context.Context) error {
	oldLeader, err := s.cluster.WaitReady(ctx)
	if err != nil {
		return err
	}
	info := s.cluster.Info()
	s.step("kill -9 of the leader %s, pid %d", info.Nodes[oldLeader].ID, info.Nodes[oldLeader].PID)
	killedAt := time.Now()
	if err := s.cluster.Kill(oldLeader); err != nil {
		return err
	}
	id, err := s.submit(ctx, "first driver after the kill", "echo accepted after the failover", false)
	if err != nil {
		return fmt.Errorf("submit after the kill: %w", err)
	}
	acceptDelay := time.Since(killedAt)
	leader, err := s.cluster.WaitReady(ctx)
	if err != nil {
		return err
	}
	s.step("%s leads now: the next submission was accepted %d ms after the kill (%s), Mesos subscribed within %d ms",
		info.Nodes[leader].ID, acceptDelay.Milliseconds(), id, time.Since(killedAt).Milliseconds())
	return nil
}

// waitAllFinish waits until every driver is FINISHED. It fails if one ends in another state.
func (s *scenario) waitAllFinish(ctx context.Context, ids []string) error {
	s.step("waiting for the drivers to finish")
	return s.waitUntil(ctx, "drivers to finish", func() (string, bool, error) {
		for _, id := range ids {
			d, err := s.client.Get(ctx, id)
			if err != nil {
				return err.Error(), false, nil
			}
			switch d.State {
			case "FINISHED":
			case "FAILED", "KILLED", "LOST", "ERROR":
				return "", false, fmt.Errorf("%s ended as %s: %s", id, d.State, d.Reason)
			default:
				return fmt.Sprintf("%s is %s", id, d.State), false, nil
			}
		}
		return "", true, nil
	})
}

// check compares the drivers' journals with the dispatcher's data. Each attempt must have started exactly once, and the
// process that finished must be the one that ran before the failover, whose ID is in before.
func (s *scenario) check(ctx context.Context, ids []string, pidsBefore map[string]int) error {
	s.step("all FINISHED; checking that each attempt was started once, and which process ended")
	var errs []error
	for _, id := range ids {
		d, err := s.client.Get(ctx, id)
		if err != nil {
			return err
		}
		starts, ends := s.journalPIDs(id, "start"), s.journalPIDs(id, "end")
		attempts := len(d.Attempts)
		if len(starts) != attempts || len(ends) != 1 || ends[0] != pidsBefore[id] {
			errs = append(errs, fmt.Errorf("%s: %d attempts, %d starts, ended as process %v, was %d",
				id, attempts, len(starts), ends, pidsBefore[id]))
		}
		var out bytes.Buffer
		err = s.client.Logs(ctx, &out, id, client.LogOptions{})
		line := s.work.output(out.String())
		if err != nil || line == "" {
			errs = append(errs, fmt.Errorf("%s: no output of its work: %v %q", id, err, &out)) //nolint:errorlint // err may be nil
		}
		s.detail("%s  %s  attempts %d, started %d times, process %d → %v  %q", id, d.State, attempts, len(starts), pidsBefore[id], ends, line)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	s.step("nothing was lost, nothing ran twice")
	return nil
}

// waitUntil polls ready until it returns true or an error. ready also describes the current state, which is printed
// when it changes, at most every three seconds.
func (s *scenario) waitUntil(ctx context.Context, what string, ready func() (string, bool, error)) error {
	printedAt, printedState := time.Now(), ""
	for {
		state, ok, err := ready()
		if ok || err != nil {
			return err
		}
		if state != printedState && time.Since(printedAt) > 3*time.Second {
			s.step("… %s", state)
			printedAt, printedState = time.Now(), state
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("waiting for %s: %w (%s)", what, ctx.Err(), state)
		}
	}
}

// journalFile returns the file in which a driver records its processes. It is
// named after the job, because the id is not known in advance.
func (s *scenario) journalFile(job string) string { return filepath.Join(s.dir, "journal-"+job) }

// releaseFile is the file for which the drivers wait before they end.
func (s *scenario) releaseFile() string { return filepath.Join(s.dir, "released") }

// journalPIDs returns the process IDs in a driver's journal lines of the given kind, such as "start" or "end".
func (s *scenario) journalPIDs(id, kind string) []int {
	raw, err := os.ReadFile(filepath.Join(s.dir, "journal-of-"+id))
	if err != nil {
		return nil
	}
	var pids []int
	for line := range strings.Lines(string(raw)) {
		var what string
		var pid int
		var at int64
		if n, _ := fmt.Sscan(line, &what, &pid, &at); n == 3 && what == kind {
			pids = append(pids, pid)
		}
	}
	return pids
}

// linkJournal makes the journal of a job available under the id of its driver.
func (s *scenario) linkJournal(job, id string) error {
	return os.Symlink(s.journalFile(job), filepath.Join(s.dir, "journal-of-"+id))
}
