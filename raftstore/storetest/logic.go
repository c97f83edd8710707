package storetest

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has CheckLogic, its files, and their replay. logic_record.go produces the recordings.

// CheckLogic fails if the program would handle a command of one of its earlier releases differently, and names the first such
// command. Pass it what you pass to Simulate:
//
//	func TestLogic(t *testing.T) { storetest.CheckLogic(t, "testdata/logs", simulation) }
//
// The directory has a file for each release, with logs of commands from Generate, of timers, and of whatever Worker sends, such
// as the results of deliveries. CheckLogic replays them with today's code and conversions. After each command, it compares the
// state, whether apply has refused the command, and the number of messages for each outbox. It compares neither results nor
// the bodies of messages.
//
// If the check passes, and the types or Config.Version have changed, CheckLogic adds a file, and logs what that fails to cover.
// Commit the file, and delete it if its release is never deployed. Nothing is recorded if apply changes the state and then
// returns an error that is not in ErrorsWithChanges.
// The files of versions before Config.ReplaysFrom are not replayed.
//
// Like Simulate, CheckLogic runs in bubbles of package testing/synctest.
func CheckLogic[S, C, R any](t *testing.T, dir string, s Simulation[S, C, R]) {
	t.Helper()
	if err := s.check(); err != nil {
		t.Fatal("storetest.CheckLogic:", err)
	}
	program := replayerOf(s)
	if err := program.checkAll(dir); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, program.fileName())
	if _, err := os.Stat(file); err == nil {
		return
	}
	var logs [][]recordedEntry
	for i := range uint64(recordedLogs) {
		logs = append(logs, recordLog(t, s, cmp.Or(s.Seed, 1)+i))
	}
	gaps, err := program.record(file, logs)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("recorded this release in %s; commit that file", file)
	for _, gap := range gaps {
		t.Log("changes may go unnoticed, because", gap)
	}
}

// recordingSuffix ends the names of the files of CheckLogic, each of which has a recording as compressed JSON.
const recordingSuffix = ".json.gz"

// recording is what a release has made of some logs. Its files outlive releases of the library, so its JSON must not change.
type recording struct {
	Version     uint32 `json:"version"`               // the release's Config.Version
	ReplaysFrom uint32 `json:"replaysFrom,omitempty"` // its Config.ReplaysFrom
	// Marshaled means that types with their own JSON or text methods can be compared, because they write equal values alike.
	Marshaled bool              `json:"marshaled,omitempty"`
	Logs      [][]recordedEntry `json:"logs"` // each begins with the empty state

	file string // where it was read from
}

// recordedEntry is one call of raftstore.Machine.Apply, and what came of it.
type recordedEntry struct {
	Index      uint64       `json:"index"`
	Term       uint64       `json:"term"`
	MinVersion uint32       `json:"minVersion"`
	Data       []byte       `json:"data"`
	Outcomes   outcome.List `json:"outcomes,omitempty"`
	// Snapshot is the machine's snapshot after the entry. It is empty if the entry has executed no command, and for most
	// entries if the state is large.
	Snapshot json.RawMessage `json:"snapshot,omitempty"`
}

// replayer is today's release of a program, without its type parameters.
type replayer struct {
	version, replaysFrom uint32
	newMachine           func() raftstore.Machine
}

func replayerOf[S, C, R any](s Simulation[S, C, R]) replayer {
	return replayer{
		version: cmp.Or(s.Config.Version, 1), replaysFrom: s.Config.ReplaysFrom,
		newMachine: func() raftstore.Machine { return raftstore.MachineFor(s.Config, s.Apply) },
	}
}

// fileName returns the name of this release's file. The types are part of it, because a new kind needs no new version.
func (p replayer) fileName() string {
	types := outcome.NameOf(typed.Of(p.newMachine()).DescribeAll(p.version).ID)
	return fmt.Sprintf("version-%d-%08x%s", p.version, types, recordingSuffix)
}

// checkAll replays the recordings in dir, and returns an error for the first difference.
func (p replayer) checkAll(dir string) error {
	recordings, err := readRecordings(dir)
	if err != nil {
		return err
	}
	for _, r := range recordings {
		// The cluster can only have left a version behind through a release that had both the old and the new functions.
		leftBehind := slices.ContainsFunc(recordings, func(later recording) bool {
			return later.Version > r.Version && later.ReplaysFrom <= r.Version
		})
		switch {
		case r.Version > p.version:
			err = fmt.Errorf("Config.Version was %d, but is now %d; never lower it", r.Version, p.version)
		case r.Version >= p.replaysFrom:
			if err = p.replayAll(r); err != nil {
				err = fmt.Errorf("the program no longer handles the log of version %d as that release did: %w\n%s",
					r.Version, err, adviceOnMeanings+p.adviceFor(r.Version))
			}
		case !leftBehind:
			err = fmt.Errorf("Config.ReplaysFrom is %d, but the nodes of version %d must first be upgraded to a release that still has their "+
				"functions, and adds the new ones with Since", p.replaysFrom, r.Version)
		}
		if err != nil {
			return fmt.Errorf("%w\nIf that release was never deployed, delete %s, and no other file. "+
				"Only if all stored values keep their meaning, you may also delete it to change the logic without Since; "+
				"then stop all nodes with SIGTERM before you start the new release", err, r.file)
		}
	}
	return nil
}

// adviceOnMeanings precedes adviceFor. A replay cannot tell a value that has a new meaning from new logic.
const adviceOnMeanings = "If you have reordered or changed the constants of an enum, or changed a unit, undo that, or " +
	"give the type a new name and add a conversion. With any other remedy, the stored values would silently take on the new meanings.\n" +
	"Otherwise: "

// adviceFor returns the remedy for a difference in the log of a release with this version.
func (p replayer) adviceFor(version uint32) string {
	switch {
	case len(typed.Of(p.newMachine()).KindNames()) == 0:
		return "Keep the old behavior, and switch to the new one only for commands with a new field."
	case version == p.version:
		return fmt.Sprintf("Keep the old function, add the new one with Since(%d, ...), and raise Config.Version to %[1]d.", version+1)
	}
	return "Keep the old function, and add the new one with Since and a Config.Version that has not been deployed. " +
		"If you have deleted an old function because the cluster's status allowed that, set Config.ReplaysFrom as it says."
}

// replayAll applies the logs of a recording, and returns an error for the first entry with other outcomes or another state.
func (p replayer) replayAll(r recording) error {
	scratch := typed.Of(p.newMachine())
	for _, log := range r.Logs {
		machine := p.newMachine()
		commands, matched := 0, 0 // matched is the latest command after which the states were compared
		for _, was := range log {
			outcomes, err := applyRecorded(machine, was)
			if len(was.Outcomes)+len(outcomes) > 0 {
				commands++
			}
			if difference := outcome.Compare(was.Outcomes, outcomes); err == nil && difference != nil {
				err = errors.New(difference.Describe(scratch.KindNames()))
			}
			if err == nil && len(was.Snapshot) > 0 {
				err = compareStates(typed.Of(machine), scratch, was.Snapshot, fingerprint.Scope{Marshaled: r.Marshaled})
				if err != nil && matched < commands-1 {
					err = fmt.Errorf("%w; the state is large, so it was last compared after command %d", err, matched)
				}
				matched = commands
			}
			if err != nil {
				return fmt.Errorf("at command %d, %s: %w", commands, describeRecorded(scratch, was), err)
			}
		}
	}
	return nil
}

// applyRecorded applies an entry, and returns its outcomes. It turns a panic into an error.
func applyRecorded(m raftstore.Machine, e recordedEntry) (outcomes outcome.List, err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case error: // the machine cannot read the command, or apply has a runtime error
			err = cause
		default:
			err = fmt.Errorf("apply panicked: %v", cause)
		}
	}()
	tracker := &typed.Of(m).Outcomes
	tracker.Begin(nil)
	m.Apply(raftstore.Entry{Index: e.Index, Term: e.Term, Data: e.Data, MinVersion: e.MinVersion})
	outcomes, _ = tracker.End()
	return outcomes, nil
}

// compareStates returns an error if the state of m is not the one in a recorded snapshot. It overwrites the state of scratch.
func compareStates(m, scratch *typed.Machine, recorded []byte, scope fingerprint.Scope) error {
	current, err := m.Snapshot()
	if err != nil || bytes.Equal(recorded, current) {
		return err
	}
	// Both states are loaded from snapshots, so that they differ in nothing that a restart would change.
	oldState, oldErr := scratch.StateIn(recorded)
	newState, newErr := scratch.StateIn(current)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return fmt.Errorf("the state cannot be read: %w", err)
	}
	if d := fingerprint.Diff(scope.OutlineOf(oldState), scope.OutlineOf(newState)); d != nil {
		return fmt.Errorf("afterward, state%s was %s, but is now %s", d.Path, d.A, d.B)
	}
	return nil
}

// describeRecorded names the command of an entry, and the timers that fired before it.
func describeRecorded(m *typed.Machine, e recordedEntry) string {
	var parts []string
	for c := range e.Outcomes.All() {
		if c.Timer {
			parts = append(parts, c.Describe(m.KindNames()))
		}
	}
	for _, summary := range typed.Summarize(e.Data) {
		if summary.Command != nil {
			parts = append(parts, fmt.Sprintf("%.300s", summary.Command))
		}
	}
	return cmp.Or(strings.Join(slices.Compact(parts), ", then "), "an entry that fires timers")
}

// readRecordings reads the files of CheckLogic in dir, which need not exist.
func readRecordings(dir string) (recordings []recording, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		// macOS leaves files such as ._version-2-1a2b3c4d.json.gz on some file systems.
		if !strings.HasSuffix(e.Name(), recordingSuffix) || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		r, err := readRecording(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w; restore that file from version control", r.file, err)
		}
		recordings = append(recordings, r)
	}
	return recordings, nil
}

// readRecording reads a file of CheckLogic.
func readRecording(file string) (r recording, err error) {
	r.file = file
	compressed, err := os.ReadFile(file)
	if err != nil {
		return r, err
	}
	reader, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return r, err
	}
	data, err := io.ReadAll(reader) // that verifies the checksum
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	return r, err
}

// writeRecording creates a file of CheckLogic, and its directory if necessary.
func writeRecording(file string, r recording) error {
	var compressed bytes.Buffer
	writer := gzip.NewWriter(&compressed)
	err := errors.Join(json.NewEncoder(writer).Encode(r), writer.Close(), os.MkdirAll(filepath.Dir(file), 0o755))
	if err == nil {
		err = durable.WriteFile(file, compressed.Bytes(), 0o644)
	}
	if err != nil {
		return fmt.Errorf("this release cannot be recorded: %w; run this test where it may write, and commit the file", err)
	}
	return nil
}
