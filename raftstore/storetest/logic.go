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
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has CheckLogic, its files, and their replay. logic_record.go produces the logs.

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
// If the check passes, and the types or Config.Version have changed, CheckLogic adds a file. Commit that file, and delete it
// if its release is never deployed. The files of versions before Config.ReplaysFrom are ignored.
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
	var logs [][]raftstore.Entry
	for i := range uint64(recordedLogs) {
		logs = append(logs, recordLog(t, s, cmp.Or(s.Seed, 1)+i))
	}
	unused, err := program.record(file, logs)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("recorded this release in %s; commit that file", file)
	if len(unused) > 0 {
		t.Logf("no command of the kinds %q has succeeded, so changes to them may go unnoticed; "+
			"extend Generate or Worker, and delete that file", unused)
	}
}

// recordingSuffix ends the names of the files of CheckLogic, each of which has a recording as compressed JSON.
const recordingSuffix = ".json.gz"

// recording is what a release has made of some logs. Its files outlive releases of the library, so its JSON must not change.
type recording struct {
	Version uint32            `json:"version"` // the release's Config.Version
	Logs    [][]recordedEntry `json:"logs"`    // each begins with the empty state
}

// recordedEntry is one call of raftstore.Machine.Apply, and what came of it.
type recordedEntry struct {
	Index      uint64       `json:"index"`
	Term       uint64       `json:"term"`
	MinVersion uint32       `json:"minVersion"`
	Data       []byte       `json:"data"`
	Outcomes   outcome.List `json:"outcomes,omitempty"`
	// Snapshot is the machine's snapshot after the entry. It is empty if the entry has executed no command.
	Snapshot json.RawMessage `json:"snapshot,omitempty"`
}

// replayer is today's release of a program, without its type parameters.
type replayer struct {
	version, replaysFrom uint32
	scope                fingerprint.Scope
	newMachine           func() raftstore.Machine
}

func replayerOf[S, C, R any](s Simulation[S, C, R]) replayer {
	return replayer{
		version: cmp.Or(s.Config.Version, 1), replaysFrom: s.Config.ReplaysFrom, scope: fingerprint.Scope{Marshaled: s.Config.VerifyMarshaled},
		newMachine: func() raftstore.Machine { return raftstore.MachineFor(s.Config, s.Apply) },
	}
}

// typedOf returns the typed.Machine within a result of raftstore.MachineFor.
func typedOf(m raftstore.Machine) *typed.Machine { return m.(typed.CheckableProgram).Self() }

// fileName returns the name of this release's file. The types are part of it, because a new kind needs no new version.
func (p replayer) fileName() string {
	types := outcome.NameOf(typedOf(p.newMachine()).DescribeAll(p.version).ID)
	return fmt.Sprintf("version-%d-%08x%s", p.version, types, recordingSuffix)
}

// checkAll replays the recordings in dir, which need not exist, and returns an error for the first difference.
func (p replayer) checkAll(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		// macOS leaves files such as ._version-2-1a2b3c4d.json.gz on some file systems.
		if !strings.HasSuffix(e.Name(), recordingSuffix) || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		file := filepath.Join(dir, e.Name())
		r, err := readRecording(file)
		switch {
		case err != nil:
			return fmt.Errorf("read %s: %w; restore that file from version control", file, err)
		case r.Version > p.version:
			return fmt.Errorf("Config.Version was %d, but is now %d; never lower it. If that release was never deployed, delete %s",
				r.Version, p.version, file)
		case r.Version < p.replaysFrom:
			continue
		}
		for _, log := range r.Logs {
			if err := p.replay(log); err != nil {
				return fmt.Errorf("the program no longer handles the log of version %d as that release did: %w\n%s\n"+
					"If that release was never deployed, delete %s, and no other file", r.Version, err, p.adviceFor(r.Version), file)
			}
		}
	}
	return nil
}

// adviceFor returns the remedy for a difference in the log of a release with this version.
func (p replayer) adviceFor(version uint32) string {
	if version == p.version {
		return fmt.Sprintf("Keep the old function, add the new one with Since(%d, ...), and raise Config.Version to %[1]d.", version+1)
	}
	return fmt.Sprintf("Keep the old function, and add the new one with Since and a Config.Version that has not been deployed. "+
		"If you have deleted an old function because no node needs it, set Config.ReplaysFrom to at least %d.", version+1)
}

// replay applies a recorded log, and returns an error for the first entry with other outcomes or another state.
func (p replayer) replay(log []recordedEntry) error {
	machine, scratch := p.newMachine(), typedOf(p.newMachine())
	commands := 0
	for _, recorded := range log {
		if len(recorded.Outcomes) > 0 {
			commands++
		}
		entry := raftstore.Entry{Index: recorded.Index, Term: recorded.Term, Data: recorded.Data, MinVersion: recorded.MinVersion}
		now, err := applyRecorded(machine, entry)
		if err == nil {
			err = p.compare(scratch, recorded, now)
		}
		if err != nil {
			return fmt.Errorf("at command %d, %s: %w", commands, describeRecorded(scratch, recorded), err)
		}
	}
	return nil
}

// applyRecorded applies an entry, and returns the record of that. It turns a panic into an error.
func applyRecorded(m raftstore.Machine, e raftstore.Entry) (r recordedEntry, err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case error: // the machine cannot read the command, or apply has a runtime error
			err = cause
		default:
			err = fmt.Errorf("apply panicked: %v", cause)
		}
	}()
	r = recordedEntry{Index: e.Index, Term: e.Term, MinVersion: e.MinVersion, Data: e.Data}
	inner := typedOf(m)
	inner.Outcomes.Begin(nil)
	m.Apply(e)
	if r.Outcomes, _ = inner.Outcomes.End(); len(r.Outcomes) > 0 {
		r.Snapshot, err = inner.Snapshot()
	}
	return r, err
}

// compare returns an error if an entry has other outcomes or leaves another state than it did. It overwrites the state of
// scratch.
func (p replayer) compare(scratch *typed.Machine, was, now recordedEntry) error {
	if difference := outcome.Compare(was.Outcomes, now.Outcomes); difference != nil {
		return errors.New(difference.Describe(scratch.KindNames()))
	}
	if bytes.Equal(was.Snapshot, now.Snapshot) {
		return nil
	}
	// Both states are loaded from snapshots, so that they differ in nothing that a restart would change.
	oldState, oldErr := scratch.StateIn(was.Snapshot)
	newState, newErr := scratch.StateIn(now.Snapshot)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return fmt.Errorf("the state cannot be read: %w", err)
	}
	if d := fingerprint.Diff(p.scope.OutlineOf(oldState), p.scope.OutlineOf(newState)); d != nil {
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

// record applies logs with this release, and writes the recording to file. It returns the kinds of which no command has
// succeeded.
func (p replayer) record(file string, logs [][]raftstore.Entry) (unused []string, err error) {
	r := recording{Version: p.version}
	succeeded := make(map[outcome.Name]bool)
	for _, log := range logs {
		machine := p.newMachine()
		var recorded []recordedEntry
		for _, entry := range log {
			e, err := applyRecorded(machine, entry)
			if err != nil {
				return nil, fmt.Errorf("a log cannot be recorded, at %s: %w; Simulate says more", describeRecorded(typedOf(machine), e), err)
			}
			for c := range e.Outcomes.All() {
				succeeded[c.Kind] = succeeded[c.Kind] || !c.Refused
			}
			recorded = append(recorded, e)
		}
		// Otherwise, the next run would blame a change that nobody has made.
		if err := p.replay(recorded); err != nil {
			return nil, fmt.Errorf("apply is not deterministic: %w; Simulate says more", err)
		}
		r.Logs = append(r.Logs, recorded)
	}
	if !slices.Contains(slices.Collect(maps.Values(succeeded)), true) {
		return nil, errors.New("no generated command has succeeded, so nothing is recorded; Generate must also return valid commands")
	}
	unused = slices.DeleteFunc(typedOf(p.newMachine()).KindNames(), func(kind string) bool { return succeeded[outcome.NameOf(kind)] })
	return unused, writeRecording(file, r)
}

// readRecording reads a file of CheckLogic.
func readRecording(file string) (r recording, err error) {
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
