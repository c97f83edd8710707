package storage

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
)

// faultyLog is a node's storage on a disk whose system calls can fail.
type faultyLog struct {
	*LogFiles
	t    *testing.T
	path string
	kind LogKind
	dir  *Dir
	disk *diskfault.Disk
}

func newFaultyLog(t *testing.T, kind LogKind) *faultyLog {
	l := &faultyLog{t: t, path: t.TempDir(), kind: kind}
	l.disk = diskfault.Watch(t, l.path)
	l.open()
	t.Cleanup(l.stop)
	return l
}

func (l *faultyLog) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatalf("%v, after %q", err, l.disk.Failures())
	}
}

func (l *faultyLog) open() {
	l.t.Helper()
	dir, err := OpenDir(l.path, "n1", &Keyring{})
	l.must(err)
	s, err := dir.openChecked(l.kind, slog.New(slog.DiscardHandler))
	l.must(err)
	l.dir, l.LogFiles = dir, s
}

func (l *faultyLog) stop() {
	_ = l.Close()
	l.dir.Close()
}

func (l *faultyLog) powerCycle() {
	l.t.Helper()
	l.stop()
	l.disk.Plan()
	l.must(l.disk.LosePower())
	l.open()
}

func (l *faultyLog) append(term, first, last uint64, size int) error {
	var entries []*raft.Log
	for i := first; i <= last; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: term, Data: bytes.Repeat([]byte{1}, size)})
	}
	return l.Log.StoreLogs(entries)
}

// wantTerms checks that the terms of the log's entries are one of the given lists.
func (l *faultyLog) wantTerms(allowed ...string) {
	l.t.Helper()
	got := ""
	for i := range extent(l.Log).last {
		var e raft.Log
		l.must(l.Log.GetLog(i+1, &e))
		got += fmt.Sprint(e.Term)
	}
	if !slices.Contains(allowed, got) {
		l.t.Fatalf("the entries have the terms %s, want one of %s, after %q", got, allowed, l.disk.Failures())
	}
}

func working(n int, then ...diskfault.Fault) []diskfault.Fault {
	return append(slices.Repeat([]diskfault.Fault{diskfault.Works}, n), then...)
}

func TestTheLogSurvivesTheFailureOfEachSystemCall(t *testing.T) {
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	// each runs a test with more and more working calls before the failure, until nothing fails.
	each := func(name string, kind LogKind, test func(l *faultyLog, calls int)) {
		for calls, failed := 0, true; failed; calls += stride() {
			failed = false
			t.Run(fmt.Sprint(name, "/", kind, "/", calls), func(t *testing.T) {
				l := newFaultyLog(t, kind)
				l.must(l.append(1, 1, 4, 3000))
				test(l, calls)
				failed = len(l.disk.Failures()) > 0
			})
		}
	}
	for _, kind := range []LogKind{WAL, Bolt} {
		each("a truncation is repeated", kind, func(l *faultyLog, calls int) {
			l.dir.Retrier.Start(slog.New(slog.DiscardHandler), nil)
			l.disk.Plan(working(calls, diskfault.Tears, diskfault.Fails, diskfault.Fails)...)
			l.must(l.dir.Retrier.Do("", func() error { return l.Log.DeleteRange(3, 4) }))
			l.must(l.dir.Retrier.Do("", func() error { return l.append(2, 3, 3, 10) }))
			l.powerCycle()
			l.wantTerms("112")
		})
		each("the node stops during a truncation", kind, func(l *faultyLog, calls int) {
			l.disk.Break(working(calls, diskfault.Tears)...)
			_ = l.Log.DeleteRange(3, 4)
			l.powerCycle()
			l.wantTerms("1111", "11")
		})
		each("the node restarts after a failed append", kind, func(l *faultyLog, calls int) {
			l.disk.Break(working(calls)...)
			_ = l.append(1, 5, 5, 10)
			l.stop()
			l.disk.Plan()
			l.open()
			visible := "11111"[:extent(l.Log).last] // raft acknowledges these without writing them again
			l.powerCycle()
			l.wantTerms(visible)
		})
	}
	each("a failed commit is visible", Bolt, func(l *faultyLog, calls int) {
		l.disk.Plan(working(calls, diskfault.Fails)...)
		_ = l.append(1, 5, 5, 10)
		visible := "11111"[:extent(l.Log).last] // bbolt's next commit builds on this
		l.powerCycle()
		l.wantTerms(visible)
	})
	each("a segment is full", WAL, func(l *faultyLog, calls int) {
		l.dir.Retrier.Start(slog.New(slog.DiscardHandler), nil)
		l.disk.Plan(working(2+3*calls, diskfault.Fails, diskfault.Fails, diskfault.Fails)...)
		l.must(l.append(1, 5, 5, segmentSize))
		l.must(l.dir.Retrier.Do("", func() error { return l.append(1, 6, 6, 10) }))
		l.powerCycle()
		l.wantTerms("111111")
	})
}

func TestAShorterAppendErasesAFailedOne(t *testing.T) {
	f, _ := createSegment(t, newWALFiles(t), zeroStep)
	for _, data := range []string{"a long append that failed", "short"} {
		if _, err := f.WriteAt([]byte(data), 0); err != nil {
			t.Fatal(err)
		}
	}
	if end, err := endOfData(f.(*segmentFile).file); end != 5 || err != nil {
		t.Errorf("the data ends at offset %d (%v), want 5", end, err)
	}
}

func extent(l raft.LogStore) logRange {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	return logRange{first, last}
}
