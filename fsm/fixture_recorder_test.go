package fsm

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// This file records a corpus of logs for the command sets since the previous one. Its candidates are the logs of this package's tests,
// random logs and targetedLogs, each under several command sets.

var (
	record     = flag.Bool("record", false, "record the corpus of this command set; only with the code of its release")
	collectDir = flag.String("collect", "", "a directory in which the tests leave their logs, for -record")
)

const (
	maxCandidateSteps = 300
	maxCandidateBytes = 64 << 10
	maxWholeSteps     = 40 // longer logs of tests are only kept for the sake of a gate
	randomLogs        = 30
	randomSteps       = 100
	logsPerMutant     = 2
)

// collect adds an entry to the log that the node's test leaves in collectDir.
func (n *node) collect(entry []byte) {
	if *collectDir == "" || len(n.collected) == maxCandidateSteps {
		return
	}
	if n.collected == nil {
		n.t.Cleanup(func() {
			data := frame(n.collected)
			if len(data) > maxCandidateBytes {
				return
			}
			file, err := os.CreateTemp(*collectDir, "")
			assert.NoError(n.t, err)
			_, err = file.Write(data)
			assert.NoError(n.t, errors.Join(err, file.Close()))
		})
	}
	n.collected = append(n.collected, slices.Clone(entry))
}

// recordCorpus writes the corpus of the current command set. It needs gateHook.
func recordCorpus(t *testing.T) {
	r := recorder{t: t, failures: map[mutant]int{}, kept: map[string]bool{}}
	for _, corpus := range corpora {
		if corpus < CommandVersion {
			r.firstNewSet = uint32(corpus + 1)
		}
	}
	for i := range allGates {
		r.mutants = append(r.mutants, mutantsOf(i)...)
	}
	for _, entries := range targetedLogs(t) {
		r.offer(entries, true)
	}
	for _, entries := range logsOfTests(t) {
		r.offer(entries, len(entries) <= maxWholeSteps)
	}
	for seed := range uint64(randomLogs) {
		r.offer(randomLog(t, seed), true)
	}
	r.write()
}

// logsOfTests runs the quick tests, and returns their logs, the shortest first.
func logsOfTests(t *testing.T) (logs [][][]byte) {
	dir := t.TempDir()
	tests := exec.CommandContext(t.Context(), os.Args[0], "-test.short", "-test.skip=Corpus|Recorded", "-collect", dir)
	if out, err := tests.Output(); err != nil {
		t.Fatalf("run the tests: %v\n%s", err, out)
	}
	files, err := os.ReadDir(dir)
	assert.NoError(t, err)
	var all [][]byte
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(dir, file.Name()))
		assert.NoError(t, err)
		all = append(all, data)
	}
	slices.SortFunc(all, bytes.Compare)
	for _, data := range slices.CompactFunc(all, bytes.Equal) {
		logs = append(logs, unframe(t, data))
	}
	slices.SortStableFunc(logs, func(a, b [][]byte) int { return cmp.Compare(len(a), len(b)) })
	return logs
}

func randomLog(t *testing.T, seed uint64) (log [][]byte) {
	dice := rand.New(rand.NewPCG(seed, 0))
	c := &workload{entries: entries{now: startMs}, pick: func(_ string, n int) int { return dice.IntN(n) }}
	s := New()
	for i := range uint64(randomSteps) {
		stamp := c.stamp(c.pick)
		number, body := c.command(s)
		log = append(log, c.encode(t, number, stamp, body))
		s.Apply(i+1, log[i])
	}
	return log
}

// recorder chooses the logs of a corpus.
type recorder struct {
	t           *testing.T
	firstNewSet uint32 // the first command set after the previous corpus
	mutants     []mutant
	failures    map[mutant]int // how many kept logs fail on a mutant
	kept        map[string]bool
	logs        [][][]byte
}

// offer tries a log under each command set, and with an upgrade or a restore in the middle. It keeps shortened forms that fail on mutants.
// If whole is set, it also keeps the variants for the new command sets, unless they pass the gates just like another variant.
func (r *recorder) offer(entries [][]byte, whole bool) {
	seen := map[string]bool{}
	try := func(steps [][]byte, set uint32) {
		sum, made, err := trace(steps, lastState)
		if err != nil { // some tests build states that no snapshot can hold
			return
		}
		if key := sidesOf(made); whole && set >= r.firstNewSet && !seen[key] {
			seen[key] = true
			r.keep(steps)
		}
		for _, m := range r.mutants {
			if r.failures[m] < logsPerMutant && m.changesAnyOf(made) && m.failsOn(steps, lastState, sum) {
				r.failures[m]++
				r.keep(shorten(steps, m))
			}
		}
	}
	oldest := uint32(oldestStampedSet)
	if len(entries) > maxWholeSteps {
		oldest = r.firstNewSet - 1
	}
	for set := uint32(CommandVersion); set >= oldest; set-- {
		try(stamped(r.t, entries, set), set)
	}
	wasWhole := whole
	half := len(entries) / 2
	for set := uint32(CommandVersion); set >= r.firstNewSet; set-- {
		whole = wasWhole && len(entries) > maxWholeSteps
		try(slices.Concat(stamped(r.t, entries[:half], set-1), stamped(r.t, entries[half:], set), [][]byte{nil}), set)
		try(withRestore(stamped(r.t, entries, set), half), set)
	}
}

// sidesOf describes which gates a log has passed, and with which of their behaviors.
func sidesOf(made map[comparison]bool) string {
	sides := map[string]bool{}
	for c := range made {
		sides[fmt.Sprint(c.gate, c.set >= allGates[c.gate].since)] = true
	}
	return fmt.Sprint(sides)
}

// stamped returns a log as a cluster with that command set could have it. Later commands become restarts, which keeps the indexes.
// Later fields stay, because a newer node may have sent them.
func stamped(t *testing.T, entries [][]byte, set uint32) (steps [][]byte) {
	for _, entry := range entries {
		var c fsmpb.Command
		var step []byte
		if proto.Unmarshal(entry, &c) == nil && CommandSince(Number(c.Number)) != 0 && CommandSince(Number(c.Number)) <= set {
			c.CommandSet = set
			var err error
			step, err = proto.Marshal(&c)
			assert.NoError(t, err)
		}
		steps = append(steps, step)
	}
	return steps
}

// withRestore replaces the step at an index with the restore of a backup from just after it.
func withRestore(steps [][]byte, at int) [][]byte {
	s := New()
	for i, step := range steps[:at+1] {
		if len(step) > 0 {
			s.Apply(uint64(i+1), step)
		}
	}
	var backup bytes.Buffer
	if _, err := s.View().WriteTo(&backup); err != nil {
		return steps
	}
	prepared, err := PrepareRestoreAt(&backup, Present{State: s.View(), Time: time.UnixMilli(startMs).Add(time.Hour)})
	if err != nil {
		return steps
	}
	step := bytes.NewBuffer([]byte{0})
	if _, err := prepared.WriteTo(step); err != nil {
		return steps
	}
	return slices.Concat(steps[:at], [][]byte{step.Bytes()}, steps[at+1:])
}

// shorten drops the steps that a log does not need to fail on a mutant.
func shorten(steps [][]byte, m mutant) [][]byte {
	for size := len(steps) / 2; size > 0; size /= 2 {
		for end := len(steps); end >= size; end -= size {
			shorter := slices.Concat(steps[:end-size], steps[end:])
			if sum, err := replayLog(shorter, lastState); err == nil && m.failsOn(shorter, lastState, sum) {
				steps = shorter
			}
		}
	}
	return steps
}

func (r *recorder) keep(steps [][]byte) {
	if key := string(frame(steps)); !r.kept[key] {
		r.kept[key] = true
		r.logs = append(r.logs, steps)
	}
}

func (r *recorder) write() {
	var logs, checksums [][]byte
	for _, steps := range r.logs {
		logs, checksums = append(logs, frame(steps)), append(checksums, checksumOfLog(r.t, steps))
	}
	var compressed bytes.Buffer
	w, err := gzip.NewWriterLevel(&compressed, gzip.BestCompression)
	assert.NoError(r.t, err)
	_, err = w.Write(frame(logs))
	assert.NoError(r.t, errors.Join(err, w.Close()))
	dir := fixtureDir(CommandVersion)
	assert.NoError(r.t, os.WriteFile(filepath.Join(dir, recordedLogsFile), compressed.Bytes(), 0o644))
	assert.NoError(r.t, os.WriteFile(filepath.Join(dir, recordedChecksumsFile), frame(checksums), 0o644))
	r.t.Logf("%s has %d logs in %d bytes", dir, len(logs), compressed.Len())
}

// targetedLogs returns logs for the gates that the other candidates miss.
func targetedLogs(t *testing.T) (logs [][][]byte) {
	add := func(story func(*node)) {
		n := newNode(t)
		n.keep = true
		n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050"})
		story(n)
		logs = append(logs, n.log)
	}
	add(func(n *node) { // a conflicting registration
		n.host("app")
		other := hostedApp("app")
		other.App.Spec = []byte("other")
		n.do(fsmpb.NumberHostApp, other)
	})
	const launchFailed, executorTerminated = 21, 1 // reasons of Mesos
	const brokenAgent = "Failed to launch container: Failed to make the containerizer runtime directory"
	for _, end := range []*Status{
		{State: int32(fsmpb.TaskFailed), Reason: launchFailed, Message: brokenAgent},
		{State: int32(fsmpb.TaskDropped), Reason: executorTerminated, Message: "Failed to chown directory to 'ann': No such user"},
	} {
		explain := func(st *Status) {
			st.HasReason, st.Reason = true, end.Reason
			st.Message = end.Message
		}
		add(func(n *node) { // a driver that is launched until it fails
			for id := n.submit(nil); n.driver(id).State == DriverQueued; n.now += 60_000 {
				n.status(n.launch(id), TaskState(end.State), explain)
			}
		})
		add(func(n *node) {
			app := n.app("app", 1)
			n.execStatus(app, n.executor(app, "a1"), TaskState(end.State), explain)
		})
	}
	return logs
}
