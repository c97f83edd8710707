package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// fixtures are the command sets of the releases, and the current one. Each has a folder in testdata. Never
// rewrite that of a released set: all of them must stay readable.
var fixtures = []int{2, 5, 6, 7, 8, 9, 10, 11, 12, 13}

// describe dumps a state in a form that doesn't depend on its encoding.
func describe(s *State) string {
	v := s.View()
	var out struct {
		Index, Next uint64
		Framework   Framework
		Policy      *Policy
		Counts      Counts
		Drivers     []*Driver
		Nodes       []*Node
		Tokens      []*Token `json:",omitempty"`
		Requests    []map[string]any
		Apps        []*App
		Executors   []*Executor
		Journal     []*ClusterEvent `json:",omitempty"`
		Schedules   []*Schedule     `json:",omitempty"`
		Quotas      []*Quota        `json:",omitempty"`
		Webhooks    []*Webhook      `json:",omitempty"`
	}
	out.Index, out.Next, out.Framework, out.Policy, out.Counts = v.Index(), v.NextChange(), v.Framework(), v.Policy(), v.Counts()
	v.After(0, func(d *Driver) bool { out.Drivers = append(out.Drivers, d); return true })
	v.Nodes(func(n *Node) bool { out.Nodes = append(out.Nodes, n); return true })
	v.Tokens(func(k *Token) bool { out.Tokens = append(out.Tokens, k); return true })
	v.Journal(func(e *ClusterEvent) bool { out.Journal = append(out.Journal, e); return true })
	out.Schedules = v.allSchedules()
	out.Webhooks = slices.Collect(v.Webhooks)
	v.Quotas(func(q *Quota) bool { out.Quotas = append(out.Quotas, q); return true })
	v.Apps(func(a *App) bool {
		out.Apps = append(out.Apps, a)
		v.Executors(a.ID, func(e *Executor) bool { out.Executors = append(out.Executors, e); return true })
		return true
	})
	for _, window := range v.records.windows() {
		window.Scan(func(_ uint64, q *request) bool {
			out.Requests = append(out.Requests, map[string]any{
				"id": q.id[:], "seq": q.seq, "number": q.number, "code": q.code, "driver": q.subject, "message": q.message,
			})
			return true
		})
	}
	text, err := json.MarshalIndent(out, "", " ")
	if err != nil {
		panic(err)
	}
	return string(text) + "\n"
}

func frame(parts [][]byte) (all []byte) {
	for _, p := range parts {
		all = append(binary.AppendUvarint(all, uint64(len(p))), p...)
	}
	return all
}

func unframe(t *testing.T, all []byte) (parts [][]byte) {
	t.Helper()
	for len(all) > 0 {
		n, k := binary.Uvarint(all)
		if k <= 0 {
			t.Fatalf("the fixture is cut short: got %d bytes without a valid length, want a length first", len(all))
		}
		if n > uint64(len(all)-k) {
			t.Fatalf("the fixture is cut short: got %d bytes, want %d", len(all)-k, n)
		}
		parts = append(parts, all[k:k+int(n)])
		all = all[k+int(n):]
	}
	return parts
}

func fixtureDir(set int) string { return fmt.Sprint("testdata/v", set) }

func fixture(t *testing.T, set int, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(fixtureDir(set), name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func writeFixtures(t *testing.T) {
	t.Helper()
	n := small(t)
	var results [][]byte
	s := New()
	for i, entry := range n.log {
		results = append(results, s.Apply(uint64(i+1), entry))
	}
	dir := fixtureDir(CommandVersion)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{
		"log.bin": frame(n.log), "results.bin": frame(results), "snapshot.bin": snapshot(t, s), "state.json": []byte(describe(s)),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheLogOfEveryReleaseGivesItsState(t *testing.T) {
	if *update {
		writeFixtures(t)
	}
	if !slices.Contains(fixtures, CommandVersion) {
		t.Errorf("add command set %d to fixtures", CommandVersion)
	}
	for _, set := range fixtures {
		t.Run(fixtureDir(set), func(t *testing.T) { replayFixture(t, set) })
	}
}

func replayFixture(t *testing.T, set int) {
	s := New()
	results := unframe(t, fixture(t, set, "results.bin"))
	numbers := make(map[Number]bool)
	for i, entry := range unframe(t, fixture(t, set, "log.bin")) {
		got := s.Apply(uint64(i+1), entry)
		if !bytes.Equal(got, results[i]) {
			t.Errorf("entry %d: result %x, want %x", i+1, got, results[i])
		}
		numbers[numberOf(t, entry)] = true
	}
	for n := range commands {
		if numbers[n] != (int(CommandSince(n)) <= set) {
			t.Errorf("%s is of command set %d; in the log of set %d: %t, want %t", CommandName(n), CommandSince(n), set, numbers[n], !numbers[n])
		}
	}
	if diff := cmp.Diff(string(fixture(t, set, "state.json")), describe(s)); diff != "" {
		t.Errorf("state after the log (-want +got):\n%s", diff)
	}
	if SnapshotVersion == 1 && !bytes.Equal(snapshot(t, s), fixture(t, set, "snapshot.bin")) {
		t.Error("the log gives another snapshot than it did, under the same version of the format")
	}
}

func TestCommandsAreEncodedAsInAReleasedLog(t *testing.T) {
	for i, want := range unframe(t, fixture(t, 7, "log.bin")) {
		var c fsmpb.Command
		if err := unmarshalOptions.Unmarshal(want, &c); err != nil {
			t.Fatal(err)
		}
		stamp := Stamp{RequestID: RequestID(c.RequestId), TimeMs: c.TimeMs, Fingerprint: c.Fingerprint}
		copy(stamp.FormerID[:], c.FormerId)
		body, _ := commands[Number(c.Number)].decode(c.Body)
		got, err := Encode(Number(c.Number), stamp, body)
		if got = StampClock(got, c.ClockMs, c.CommandSet); err != nil || !bytes.Equal(got, want) {
			t.Errorf("entry %d: got %x, %v\nwant %x", i+1, got, err, want)
		}
	}
}

func TestTheSnapshotOfEveryReleaseIsRestored(t *testing.T) {
	for _, set := range fixtures {
		s := restored(t, fixture(t, set, "snapshot.bin"))
		if diff := cmp.Diff(string(fixture(t, set, "state.json")), describe(s)); diff != "" {
			t.Errorf("restored state of command set %d (-want +got):\n%s", set, diff)
		}
		checkInvariants(t, s)
	}
}
