package fsm

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// recordedLogs returns more than a thousand short logs of the command sets up to 9. They are the logs of this package's tests,
// varied at random and then shortened, so that each depends on another condition or step of Apply.
//
// A step of a log is an entry, or nothing for a restart from a snapshot, or a zero byte and a snapshot to restore.
func recordedLogs(t *testing.T) (logs [][][]byte) {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(fixture(t, 9, "recorded-logs.bin.gz")))
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, steps := range unframe(t, data) {
		logs = append(logs, unframe(t, steps))
	}
	return logs
}

// checksumOfLog covers the result of each step, and the state after it.
func checksumOfLog(t *testing.T, steps [][]byte) []byte {
	t.Helper()
	s, sum := New(), crc32.NewIEEE()
	var views []*View
	for i, step := range steps {
		switch {
		case len(step) == 0:
			s = restored(t, snapshot(t, s))
		case step[0] == 0:
			if err := s.Restore(bytes.NewReader(step[1:])); err != nil {
				t.Fatal(err)
			}
		default:
			sum.Write(s.Apply(uint64(i+1), step))
		}
		views = append(views, s.View())
	}
	for _, v := range views { // only now, because later entries must not change them
		if err := v.write(sum); err != nil {
			t.Fatal(err)
		}
	}
	return sum.Sum(nil)
}

func describeLog(steps [][]byte) string {
	var text strings.Builder
	for _, step := range steps {
		var c fsmpb.Command
		if len(step) == 0 || unmarshalOptions.Unmarshal(step, &c) != nil {
			text.WriteString("a snapshot is restored\n")
			continue
		}
		row := commands[Number(c.Number)]
		body, _ := row.decode(c.Body)
		fmt.Fprintf(&text, "set %d, request %x, log time %d: %s %.400v\n", c.CommandSet, c.RequestId, c.ClockMs, row.name, body)
	}
	return text.String()
}

// During an upgrade, nodes of two releases apply the same entries. The checksums were computed by release 0.6.0, so never
// rewrite them. If this test fails after a deliberate change, gate that change on the command set.
func TestRecordedLogsGiveTheSameResultsAndStatesAsInTheirRelease(t *testing.T) {
	logs, want := recordedLogs(t), unframe(t, fixture(t, 9, "recorded-checksums.bin"))
	assert.Equal(t, "logs", len(logs), len(want))
	for i, steps := range logs {
		if !bytes.Equal(checksumOfLog(t, steps), want[i]) {
			t.Fatalf("a node of release 0.6.0 would differ from this one after log %d:\n%s", i, describeLog(steps))
		}
	}
}
