package raftstore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// reopenStored starts the three nodes whose data is in dir.
func reopenStored[S, C, R any](
	t *testing.T, dir string, cfg raftstore.Config, apply func(*S, C) (R, error),
) (nodes []*raftstore.Replicated[S, C, R]) {
	t.Helper()
	cfg.Transport, cfg.Logger = &raftstore.MemNetwork{}, slog.New(slog.DiscardHandler)
	for _, id := range []string{"n1", "n2", "n3"} {
		cfg.NodeID, cfg.AdvertiseAddr = id, id
		cfg.DataDir = filepath.Join(dir, id)
		n, err := raftstore.Replicate(t.Context(), cfg, apply)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.Crash)
		nodes = append(nodes, n)
	}
	return nodes
}

// withReleased runs a test on a copy of a folder, for each release whose data has it.
func withReleased(t *testing.T, folder string, test func(t *testing.T, dir string)) {
	for _, r := range released.With(t, folder) {
		t.Run(r.Commit, func(t *testing.T) {
			dir := released.Folder(t, r.Commit, folder)
			inVirtualTime(t, func(t *testing.T) { test(t, dir) })
		})
	}
}

func TestReleasedCountersKeepTheirSums(t *testing.T) {
	type counters struct{ Sums map[string]int }
	type add struct {
		Name string
		N    int
	}
	withReleased(t, "replicate", func(t *testing.T, dir string) {
		for _, n := range reopenStored(t, dir, raftstore.Config{}, func(c *counters, a add) (int, error) {
			if c.Sums == nil {
				c.Sums = map[string]int{}
			}
			if c.Sums[a.Name]+a.N < 0 {
				return 0, errors.New("negative")
			}
			c.Sums[a.Name] += a.N
			return 0, nil
		}) {
			got, want := "", "map[Zoë:7 visits:5050]"
			if err := n.Read(t.Context(), func(c *counters) { got = fmt.Sprint(c.Sums) }); err != nil || got != want {
				t.Errorf("got %s, %v; want %s", got, err, want)
			}
		}
	})
}

// planner is the state in replicate-jobs. Both fields point to the same jobs.
type planner struct {
	Jobs  map[string]*plannedJob
	Queue []*plannedJob
}

type plannedJob struct {
	Name         string
	Due, Claimed time.Time
}

type plannerCommand struct {
	raftstore.Timed
	Do, Job string
}

func (p *planner) apply(c plannerCommand) (int, error) {
	switch c.Do {
	case "add":
		berlin, err := time.LoadLocation("Europe/Berlin")
		if err != nil {
			return 0, err
		}
		job := &plannedJob{Name: c.Job, Due: time.Date(2026, time.October, 24, 12, 0, 0, 0, berlin)}
		if p.Jobs == nil {
			p.Jobs = map[string]*plannedJob{}
		}
		p.Jobs[c.Job], p.Queue = job, append(p.Queue, job)
	case "claim":
		p.Jobs[c.Job].Claimed = c.Now
	case "postpone":
		for _, job := range p.Queue {
			job.Due = job.Due.AddDate(0, 0, 1)
		}
	}
	return len(p.Queue), nil
}

// The entries after n2's snapshot change jobs through either field, and postpone them past the end of summer time.
func TestReleasedJobsKeepTheirPointersAndTimes(t *testing.T) {
	withReleased(t, "replicate-jobs", func(t *testing.T, dir string) {
		state, err1 := os.ReadFile(filepath.Join(dir, "state.json"))
		archive, err2 := os.ReadFile(filepath.Join(dir, "archive.snap"))
		var want planner
		if err := errors.Join(err1, err2, json.Unmarshal(state, &want)); err != nil {
			t.Fatal(err)
		}
		nodes := reopenStored(t, dir, raftstore.Config{MachineName: "jobs"}, (*planner).apply)
		check := func(when string) {
			t.Helper()
			wanted, _ := json.Marshal(want)
			for i, n := range nodes {
				var got []byte
				if err := n.Read(t.Context(), func(p *planner) { got, _ = json.Marshal(p) }); err != nil || !bytes.Equal(got, wanted) {
					t.Errorf("n%d %s: %v\ngot  %s\nwant %s", i+1, when, err, got, wanted)
				}
			}
		}
		check("after opening")

		if err := nodes[0].RestoreSnapshot(t.Context(), bytes.NewReader(archive)); err != nil {
			t.Fatal(err)
		}
		do(t, nodes[0], plannerCommand{Do: "postpone"})
		do(t, nodes[0], plannerCommand{Do: "postpone"})
		want.Jobs["b"].Claimed, want.Queue[1].Claimed = time.Time{}, time.Time{} // claimed after the archive was saved
		check("after a restore")
	})
}
