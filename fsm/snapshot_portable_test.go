package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	realfixture "github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// beyondOldLimits returns a state with each record that 0.3.0 would refuse, and with the names of stand-ins.
func beyondOldLimits(t *testing.T, set uint32) *State {
	n := newNode(t)
	n.set = set
	for _, name := range []string{"a-retry", "a-retry-1", "noted", "stand-in-1"} {
		s := newSchedule(name, schedule.OverlapAllow)
		s.Driver.Spec = []byte("the spec of " + name)
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{1000, 2000}})
	}
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "noted", Paused: true, Note: strings.Repeat("n", maxText)})
	for _, q := range []*Quota{{Queue: "stand-in-5"}, {Queue: strings.Repeat("q", maxText-5)}, {User: strings.Repeat("u", maxText-5)}} {
		q.Paused = true
		n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q})
	}
	return n.s
}

// stretch sets a random field of a command to an extreme value. It finds new fields by itself.
func (c *workload) stretch(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	if fields.Len() == 0 {
		return
	}
	f := fields.Get(c.pick("field", fields.Len()))
	number := oneOf[int64](c, 0, -1, 1000, 1001, 10_001, 1<<31-1, fsmpb.MaxTimeMs)
	var value any
	switch m.Get(f).Interface().(type) {
	case protoreflect.List:
		if list := m.Get(f).List(); list.Len() > 0 && f.Message() != nil {
			c.stretch(list.Get(0).Message())
		}
	case protoreflect.Message:
		c.stretch(m.Mutable(f).Message())
	case string:
		long := strings.Repeat("x", oneOf(c, maxScheduleName, maxName, maxText, maxText)+4-c.pick("shorter", 32))
		value = oneOf(c, "", "a-retry", "ü /:", long, long, long)
	case bool:
		value = true
	case int32:
		value = int32(number)
	case uint32:
		value = uint32(number)
	case int64:
		value = number
	case float64:
		value = float64(number)
	}
	if value != nil {
		m.Set(f, protoreflect.ValueOf(value))
	}
}

// richStates visits the handmade states, and those on the way through random logs of all commands.
func richStates(t *testing.T, logs uint64, visit func(name string, s *State)) {
	visit("small", small(t).s)
	visit("beyond the old limits", beyondOldLimits(t, CommandVersion))
	for seed := *modelSeed; seed < *modelSeed+logs; seed++ {
		m, s := newTrial(t, seed, map[string]int{}), New()
		for c := m.workload; c.count < 600; {
			st := c.stamp(c.pick)
			number, body := c.command(s)
			// Earlier sets accept nonsense that no node has ever proposed, and cannot be changed.
			if body = proto.Clone(body); c.oneIn(3) && c.set() >= commandset.PortableArchivesSince {
				c.stretch(body.ProtoReflect())
			}
			s.Apply(c.count, c.encode(t, number, st, body))
			if c.count%200 == 0 && s.CommandSet() >= commandset.PortableArchivesSince {
				visit(fmt.Sprintf("-model.seed=%d, entry %d", seed, c.count), s)
				m.restoreArchive(s)
			}
		}
	}
}

func TestPortableSnapshotsLoseNothing(t *testing.T) {
	richStates(t, 10, func(name string, s *State) {
		want, got := s.View(), restored(t, snapshot(t, s))
		if !bytes.Equal(snapshotOf(want), snapshot(t, got)) {
			t.Errorf("%s: the restored state has another snapshot", name)
		}
	})
	for set := uint32(commandset.ScheduleRunsSince); set <= CommandVersion; set++ {
		s := beyondOldLimits(t, set)
		// An empty list and a missing one are the same.
		text := func(s *State) string { return strings.ReplaceAll(describe(s), "[]", "null") }
		var recorded bytes.Buffer
		sum := &checksumWriter{w: &recorded}
		assert.NoError(t, writeAsRecorded(sum, s.View()))
		assert.Equal(t, "whether the release wrote stand-ins", bytes.Contains(recorded.Bytes(), []byte("stand-in-2")), set >= 8 && set <= 12)
		for _, data := range [][]byte{snapshot(t, s), binary.BigEndian.AppendUint32(recorded.Bytes(), sum.crc)} {
			if diff := cmp.Diff(text(s), text(restored(t, data))); diff != "" {
				t.Errorf("restored state of command set %d (-want +got):\n%s", set, diff)
			}
		}
	}
}

// If this fails, store the new data in a new field.
func TestRealReleasedCommandLineReadsEveryArchive(t *testing.T) {
	dir := t.TempDir()
	program := realfixture.Require(t, func() (string, error) { return released.Build(dir, released.Last.Commit, "./cmd/ha-dispatcher") })
	file := filepath.Join(dir, "backup")
	richStates(t, *modelCases/4, func(name string, s *State) {
		if err := os.WriteFile(file, archiveOf(snapshot(t, s)), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.CommandContext(t.Context(), program, "cluster", "snapshot", "inspect", "--json", file).CombinedOutput()
		var got struct{ Waiting, Running, Retrying, Finished int }
		if err == nil {
			err = json.Unmarshal(out, &got)
		}
		if err != nil || (Counts{got.Waiting, got.Running, got.Retrying, got.Finished}) != s.Counts() {
			t.Fatalf("%s: %v\n%s\nwant %+v", name, err, out, s.Counts())
		}
	})
}

// archiveOf wraps a snapshot as raftstore does.
func archiveOf(state []byte) []byte {
	meta := fmt.Appendf(nil, `{"size":%d,"version":%d}`, len(state), CommandVersion)
	data := slices.Concat(binary.BigEndian.AppendUint32([]byte{'R', 'S', 'A', 'R', 'C', 'H', 0, 1}, uint32(len(meta))), meta, state)
	sum := sha256.Sum256(data)
	return append(data, sum[:]...)
}
