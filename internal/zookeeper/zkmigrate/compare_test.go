package zkmigrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Drivers in the sample of 3.5.1.
const (
	runningID = "driver-20261122141143-0001"
	queuedID  = "driver-20261122141233-0007"
)

// unrecorded stores an import as those before command set 8 are stored: without digests, and without the drivers that were left out.
type unrecorded struct{ Nodes }

func (u unrecorded) Import(ctx context.Context, r importapi.Request) (*importapi.Response, error) {
	r.LeftOut = nil
	for i := range r.Drivers {
		r.Drivers[i].Digest = ""
	}
	return u.Nodes.Import(ctx, r)
}

func compared(t *testing.T, target Target, files map[string][]byte) *comparison {
	t.Helper()
	p, err := MakePlan(treeOf(files))
	assert.NoError(t, err)
	c, err := compare(t.Context(), target, p)
	assert.NoError(t, err)
	return c
}

// importAll does what Run does before it completes the import.
func importAll(t *testing.T, target Target, files map[string][]byte, quarantine string) error {
	t.Helper()
	c, r := compared(t, target, files), new(Report)
	progress := func(string, int, int) {}
	r.begin(c.plan)
	r.add(assert.Must(sendDrivers(t.Context(), target, c.plan, true, progress)), true)
	if _, err := c.leaveOut(r.Quarantine, quarantine); err != nil {
		return err
	}
	_, err := c.importDrivers(t.Context(), target, r.Quarantine, progress)
	return err
}

// editedSamples returns the sample with an unreadable node, and what may become of it.
func editedSamples(t *testing.T) map[string]map[string][]byte {
	t.Helper()
	files := sample(t, "3.5.1")
	files[dirQueue+"/bad"] = []byte("garbage")
	all := make(map[string]map[string][]byte)
	for _, name := range []string{"same", "ended", "launched", "accepted", "tidied"} {
		all[name] = maps.Clone(files)
	}
	const late = "driver-20261122141233-0099"
	delete(all["ended"], dirQueue+"/"+queuedID)
	delete(all["tidied"], dirQueue+"/bad")
	all["launched"][dirLaunched+"/"+queuedID] = bytes.ReplaceAll(files[dirLaunched+"/"+runningID], []byte(runningID), []byte(queuedID))
	all["accepted"][dirQueue+"/"+late] = bytes.ReplaceAll(files[dirQueue+"/"+queuedID], []byte(queuedID), []byte(late))
	return all
}

func TestWorkOfTheOldDispatcherIsNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		recorded bool
		after    map[string]string
	}{
		"with a record":    {true, map[string]string{"ended": "gone", "launched": "changed", "accepted": "added"}},
		"without a record": {false, map[string]string{"ended": "gone", "launched": "changed", "accepted": "unchecked"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, cl := startNode(t, "127.0.0.1:1", map[string]string{"spark.mesos.dispatcher.queue.urgent": ""})
			trees := editedSamples(t)
			expect := func(when string, want map[string]string) {
				for edit, files := range trees {
					differences, caveats, err := compared(t, Nodes{cl}, files).check()
					got := ""
					for _, d := range differences {
						got += d.Change
					}
					if strings.Contains(fmt.Sprint(caveats), "could not be checked") {
						got += "unchecked"
					}
					if got != want[edit] || errors.Is(err, ErrDiverged) != (len(differences) > 0) {
						t.Errorf("%s, %s: got %q, %v; want %q", when, edit, got, err, want[edit])
					}
				}
			}
			if c.recorded {
				assert.NoError(t, importAll(t, Nodes{cl}, trees["same"], filepath.Join(t.TempDir(), "left.json")))
			} else {
				assert.NoError(t, importAll(t, unrecorded{Nodes{cl}}, trees["same"], filepath.Join(t.TempDir(), "left.json")))
			}
			expect("interrupted", map[string]string{"ended": "gone", "launched": "changed"})
			_, err := completeImport(t.Context(), Nodes{cl}, oldUUID+"-0000")
			assert.NoError(t, err)
			expect("complete", c.after)
		})
	}
}

func TestAChangeInARealZooKeeperStopsTheImportAndItsRepetition(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	store(t, server, DefaultDir, sample(t, "3.5.1"))
	_, cl := startNode(t, "127.0.0.1:1", nil)
	o := options(server, DefaultDir)
	o.Progress = func(step string, _, _ int) {
		if step == StepImport {
			zk := dial(t, server)
			defer zk.Close()
			assert.NoError(t, zk.Delete(DefaultDir+"/"+dirQueue+"/"+queuedID))
		}
	}
	if r, err := Run(t.Context(), o, Nodes{cl}); !errors.Is(err, ErrAlive) || r.Complete {
		t.Fatalf("complete = %t, %v; want an incomplete import and ErrAlive", r.Complete, err)
	}
	o.Progress, o.Force = nil, true
	for _, o.DryRun = range []bool{true, false} {
		if r, err := Run(t.Context(), o, Nodes{cl}); !errors.Is(err, ErrDiverged) || r.Complete || !strings.Contains(textOf(t, r), queuedID) {
			t.Errorf("forced repetition = %+v, %v; want ErrDiverged for %s", r, err, queuedID)
		}
	}
	if r, err := PlanRollback(t.Context(), o, Nodes{cl}); err != nil || len(r.Deletions)+len(r.Unknown) > 0 {
		t.Errorf("PlanRollback = %+v, %v; want nothing to delete or resubmit", r, err)
	}
}

func TestOnlyTheQuarantineFileOfTheSameMigrationIsReused(t *testing.T) {
	t.Parallel()
	_, cl := startNode(t, "127.0.0.1:1", map[string]string{"spark.mesos.dispatcher.queue.urgent": ""})
	files, file := editedSamples(t)["same"], filepath.Join(t.TempDir(), "left.json")
	assert.NoError(t, importAll(t, Nodes{cl}, files, file))
	raw, err := os.ReadFile(file)
	assert.NoError(t, err)
	ours := string(raw)
	for content, reused := range map[string]bool{
		ours: true, "": true, ours[:len(ours)/2]: true, strings.ReplaceAll(ours, "cannot be read", "is odd"): true,
		"notes": false, "null": false, ours + "notes": false, `[{"id":"bad","data":"AA=="}]`: false,
	} {
		assert.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		err, want := importAll(t, Nodes{cl}, files, file), content
		if reused {
			want = ours
		}
		if got, _ := os.ReadFile(file); string(got) != want || (err == nil) != reused {
			t.Errorf("%.40q became %.40q, %v; want reused = %t", content, got, err, reused)
		}
	}
	assert.NoError(t, os.WriteFile(file, raw, 0o600))
	_, withQueue := startNode(t, "127.0.0.1:1", nil)
	assert.NoError(t, importAll(t, Nodes{withQueue}, files, file))
	if got := quarantineIn(t, file); len(got) != 1 || got[0].ID != "bad" {
		t.Errorf("after the queue was declared, the file has %+v, want only the unreadable node", got)
	}
}

// Digests are computed from decoded drivers, so a change of the decoder could alter them too.
func TestDigestsAreTheSameInEveryRelease(t *testing.T) {
	all := make(map[string]string)
	for _, version := range []string{"2.4.8", "3.5.1", "3.5.1-scala2.13"} {
		for id, e := range compared(t, &memory{}, sample(t, version)).stored {
			all[version+"/"+id] = e.digest
		}
	}
	if got, want := digest(nil, fmt.Append(nil, all)), "b107772a802a47d6"; got != want {
		t.Errorf("digest of all digests = %s, want %s; they are %v", got, want, all)
	}
}
