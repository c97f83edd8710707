package fsm

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// corpora lists the command sets whose folders in testdata have recorded logs. The release of that set has computed their checksums, so
// never rewrite them.
//
//   - 9: more than a thousand short logs. They are the logs of this package's tests, varied at random and then shortened, so that each
//     depends on another condition or step of Apply.
//   - 12: logs for the sets 10 to 12, and for each gate; see recordCorpus.
var corpora = []int{9, 12}

const (
	recordedLogsFile      = "recorded-logs.bin.gz"
	recordedChecksumsFile = "recorded-checksums.bin"
)

// recordedLogs returns the logs of a corpus. A step of a log is an entry, or nothing for a restart from a snapshot, or a zero byte and a
// snapshot to restore.
func recordedLogs(t *testing.T, corpus int) (logs [][][]byte) {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(fixture(t, corpus, recordedLogsFile)))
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

func recordedChecksums(t *testing.T, corpus int) [][]byte {
	t.Helper()
	return unframe(t, fixture(t, corpus, recordedChecksumsFile))
}

func checksumOfLog(t *testing.T, steps [][]byte) []byte {
	t.Helper()
	sum, err := replayLog(steps, everyState)
	if err != nil {
		t.Fatalf("%v, in this log:\n%s", err, describeLog(steps))
	}
	return sum
}

// coverage says which states a checksum covers.
type coverage bool

const (
	everyState coverage = true  // the one after each step, as in a corpus
	lastState  coverage = false // this is much quicker for a long log
)

// replayLog returns a checksum of the result of each step, and of the states.
func replayLog(steps [][]byte, covered coverage) ([]byte, error) {
	s, sum := New(), crc32.NewIEEE()
	var views []*View
	for i, step := range steps {
		var err error
		switch {
		case len(step) == 0:
			var saved bytes.Buffer
			_, err = s.View().WriteTo(&saved)
			s = New()
			err = errors.Join(err, s.Restore(&saved))
		case step[0] == 0:
			err = s.Restore(bytes.NewReader(step[1:]))
		default:
			sum.Write(s.Apply(uint64(i+1), step))
		}
		if err != nil {
			return nil, err
		}
		if covered == everyState || i == len(steps)-1 {
			views = append(views, s.View())
		}
	}
	for _, v := range views { // only now, because later entries must not change them
		if err := writeAsRecorded(sum, v); err != nil {
			return nil, err
		}
	}
	return sum.Sum(nil), nil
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

// During an upgrade, nodes of two releases apply the same entries. If this test fails after a deliberate change, gate that change on the
// command set.
func TestRecordedLogsGiveTheSameResultsAndStatesAsInTheirRelease(t *testing.T) {
	for _, corpus := range corpora {
		t.Run(fixtureDir(corpus), func(t *testing.T) {
			logs, want := recordedLogs(t, corpus), recordedChecksums(t, corpus)
			assert.Equal(t, "logs", len(logs), len(want))
			for i, steps := range logs {
				if !bytes.Equal(checksumOfLog(t, steps), want[i]) {
					t.Fatalf("a node of command set %d would differ from this one after log %d:\n%s", corpus, i, describeLog(steps))
				}
			}
		})
	}
}

func TestTheLastReleaseHasACorpus(t *testing.T) {
	if set := int(released.Last.CommandSet); !slices.Contains(corpora, set) {
		t.Errorf("command set %d has no recorded logs; follow the steps after a release in CONTRIBUTING.md", set)
	}
}
