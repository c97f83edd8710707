package outcome

import (
	"encoding/hex"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var (
	kinds = []string{"book", "mail", "sms"}
	book  = Command{Kind: NameOf("book")}
)

func listOf(commands ...Command) List {
	var t Tracker
	t.Begin(nil)
	for _, c := range commands {
		t.Add(c)
	}
	list, _ := t.End()
	return list
}

func TestAListKeepsItsCommands(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var commands []Command
		for range rng.IntN(6) {
			c := Command{Kind: Name(rng.Uint32N(2)), Timer: rng.IntN(2) == 0, Refused: rng.IntN(2) == 0}
			c.Messages = c.Messages.With(1, rng.IntN(2)).With(2, 300*rng.IntN(2))
			commands = append(commands, slices.Repeat([]Command{c}, 1+rng.IntN(200))...)
		}
		assert.Elements(t, "the commands", slices.Collect(listOf(commands...).All()), commands)
	}
}

func TestDifferencesAreDescribed(t *testing.T) {
	with := func(change func(*Command)) Command {
		c := book
		change(&c)
		return c
	}
	refused, timer := with(func(c *Command) { c.Refused = true }), with(func(c *Command) { c.Timer = true })
	mail := with(func(c *Command) { c.Messages = c.Messages.With(NameOf("mail"), 2) })
	sms := with(func(c *Command) { c.Messages = c.Messages.With(NameOf("sms"), 2) })
	for _, tc := range []struct {
		was, is List
		want    string
	}{
		{listOf(book, book), listOf(book, refused), `a command of the kind "book" succeeded, but is now refused`},
		{listOf(refused), listOf(book), "was refused, but now succeeds"},
		{listOf(mail), listOf(sms), `adds to the outbox "mail" was 2, but is now 0`},
		{listOf(timer, book), listOf(book), `a timer's command of the kind "book" was executed, but now is not`},
		{listOf(book), listOf(timer, book), `a timer's command of the kind "book" was not executed, but now is`},
		{listOf(timer), listOf(), "was executed, but now is not"},
		{listOf(), listOf(timer), "was not executed, but now is"},
	} {
		difference := Compare(tc.was, tc.is)
		if difference == nil {
			t.Fatalf("got no difference, want %q", tc.want)
		}
		assert.Contains(t, difference.Describe(kinds), tc.want)
	}
	assert.Equal(t, "the difference after a conversion to kinds", Compare(listOf(Command{}, Command{}), listOf(book, Command{})), nil)
}

func openLog(t *testing.T, dir string) *Log {
	l := assert.Must(Open(dir, slog.New(slog.DiscardHandler)))
	t.Cleanup(l.Close)
	return l
}

func indexesIn(l *Log) (indexes []uint64) {
	data, _ := l.Encode(0, math.MaxUint64)
	for _, r := range Decode(data) {
		indexes = append(indexes, r.Index)
	}
	return indexes
}

func TestStoredRecordsOfRelease080AreRead(t *testing.T) {
	const stored = "7dcf0aa8000000180000000000000007000000000000000200000003010103e3b8a5c00e08725666cf000000020200e3b8a5c00e00"
	dir := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(dir, "outcomes-1"), assert.Must(hex.DecodeString(stored)), 0o600))
	r, ok := openLog(t, dir).Get(7, 2)
	assert.Equal(t, "whether there is a record", ok, true)
	assert.Equal(t, "its version", r.Version, 3)
	assert.Equal(t, "whether it is a leader's", r.Led, true)
	timer := Command{Kind: NameOf("book"), Timer: true, Refused: true, Messages: Messages("").With(NameOf("mail"), 2)}
	assert.Elements(t, "its commands", slices.Collect(r.Outcomes.All()), []Command{timer, book, book})
}

func TestADamagedRecordCostsOnlyTheRestOfItsSegment(t *testing.T) {
	dir := t.TempDir()
	l := openLog(t, dir)
	l.Add(Record{Index: 1, Outcomes: listOf(book)})
	l.Add(Record{Index: 2, Outcomes: listOf(book)})
	l.Close()
	file := filepath.Join(dir, "outcomes-1")
	intact := assert.Must(os.ReadFile(file))
	openLog(t, dir).Add(Record{Index: 3})
	for at := len(intact) / 2; at < len(intact); at++ {
		flipped := slices.Clone(intact)
		flipped[at] ^= 0x80
		for _, data := range [][]byte{flipped, intact[:at]} {
			assert.NoError(t, os.WriteFile(file, data, 0o600))
			assert.Elements(t, "the indexes", indexesIn(openLog(t, dir)), []uint64{1, 3})
		}
	}
}

func TestTheFirstOutcomesOfAnEntryStayWithTheLowestVersion(t *testing.T) {
	dir := t.TempDir()
	l := openLog(t, dir)
	for _, version := range []uint32{3, 2, 4} {
		assert.Equal(t, "the conflict", l.Add(Record{Index: 1, Term: 1, Version: version, Outcomes: listOf(book)}), nil)
	}
	conflicting := l.Add(Record{Index: 1, Term: 1, Version: 2})
	assert.Equal(t, "whether other outcomes conflict", conflicting != nil, true)
	r, _ := openLog(t, dir).Get(1, 1)
	assert.Equal(t, "the version after a restart", r.Version, 2)

	_, found := l.Get(1, 2)
	assert.Equal(t, "whether another term has a record", found, false)
	assert.Equal(t, "the conflict with another term", l.Add(Record{Index: 1, Term: 2}), nil)
}

func TestRecordsAreSentInPagesAndDroppedWithTheLog(t *testing.T) {
	dir := t.TempDir()
	l := openLog(t, dir)
	large := make(List, PageSize/2)
	for index := range uint64(17) {
		l.Add(Record{Index: index + 1, Outcomes: large})
		l.Sync()
	}
	assert.Equal(t, "the last index", l.LastIndex(), 17)
	data, end := l.Encode(0, 20)
	assert.Equal(t, "the end of the first page", end, 2)
	assert.Equal(t, "the records of the first page", len(Decode(data)), 2)
	data, end = l.Encode(16, 20)
	assert.Equal(t, "the end of the last page", end, 20)
	assert.Equal(t, "the records of the last page", len(Decode(data)), 1)

	assert.Equal(t, "the number of segments", len(assert.Must(os.ReadDir(dir))), 3)
	l.DropBefore(16)
	assert.Elements(t, "the indexes", indexesIn(l), []uint64{16, 17})
	assert.Equal(t, "the number of segments that are left", len(assert.Must(os.ReadDir(dir))), 2)
}

func TestAFailedWriteLosesOnlyItsRecord(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	assert.NoError(t, os.Mkdir(dir, 0o700))
	l := openLog(t, dir)
	assert.NoError(t, os.Remove(dir))
	l.Add(Record{Index: 1})
	assert.NoError(t, os.Mkdir(dir, 0o700))
	l.Add(Record{Index: 2})
	assert.Elements(t, "the indexes in memory", indexesIn(l), []uint64{1, 2})
	assert.Elements(t, "the indexes on disk", indexesIn(openLog(t, dir)), []uint64{2})
}

func TestARecordYieldsToALowerVersionUnlessItsVersionHasLedSince(t *testing.T) {
	dir := t.TempDir()
	l := openLog(t, dir)
	l.Add(Record{Index: 1, Version: 3, Outcomes: listOf(book)})
	l.Add(Record{Index: 2, Version: 3, Led: true})
	l.Add(Record{Index: 3, Version: 3, Outcomes: listOf(book)})
	l.Add(Record{Index: 4, Version: 2, Led: true})
	l = openLog(t, dir)
	assert.Equal(t, "whether a record before the leader's stays", l.Add(Record{Index: 1, Version: 2}) != nil, true)
	assert.Equal(t, "whether one after it stays", l.Add(Record{Index: 3, Version: 2}) != nil, false)
	r, _ := l.Get(3, 0)
	assert.Equal(t, "the version of its replacement", r.Version, 2)
}

func TestTheOutboxThatDiffersIsNamed(t *testing.T) {
	sends := func(sms int) List {
		return listOf(Command{Messages: Messages("").With(NameOf("mail"), 1).With(NameOf("sms"), sms)})
	}
	assert.Contains(t, Compare(sends(2), sends(3)).Describe(kinds), `outbox "sms" was 2, but is now 3`)
}

func TestRecordsBeyondTheLastIndexAreNotSent(t *testing.T) {
	l := openLog(t, t.TempDir())
	l.Add(Record{Index: 2})
	l.Add(Record{Index: 5})
	data, end := l.Encode(0, 2)
	assert.Equal(t, "the number of records", len(Decode(data)), 1)
	assert.Equal(t, "their end", end, 2)
}

func TestTheOpenSegmentOutlivesItsRecords(t *testing.T) {
	dir := t.TempDir()
	l := openLog(t, dir)
	l.Add(Record{Index: 1})
	l.DropBefore(2)
	l.Add(Record{Index: 2})
	assert.Equal(t, "the last index on disk", openLog(t, dir).LastIndex(), 2)
}

// Another process may own the directory by then.
func TestAClosedLogChangesNoFile(t *testing.T) {
	dir := t.TempDir()
	l := openLog(t, dir)
	l.Add(Record{Index: 1})
	l.Close()
	l.Add(Record{Index: 2})
	l.DropBefore(2)
	assert.Elements(t, "the indexes on disk", indexesIn(openLog(t, dir)), []uint64{1})
}

func TestAnOperatorsCopyOfASegmentIsLeftAlone(t *testing.T) {
	dir := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(dir, segmentPrefix+"1.bak"), nil, 0o600))
	assert.NoError(t, Delete(dir))
	assert.Equal(t, "the number of files", len(assert.Must(os.ReadDir(dir))), 1)
	assert.NoError(t, openLog(t, dir).EndAcceptance())
}

func TestASegmentThatIsAlreadyGoneHoldsUpNoOther(t *testing.T) {
	dir := t.TempDir()
	for index := range uint64(2) {
		l := openLog(t, dir)
		l.Add(Record{Index: index + 1})
		l.Close()
	}
	l := openLog(t, dir)
	assert.NoError(t, os.Remove(l.pathOf(l.segments[0])))
	l.DropBefore(3)
	assert.Equal(t, "the number of files", len(assert.Must(os.ReadDir(dir))), 0)
}

func TestFailingWritesAreLoggedOnce(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	l := assert.Must(Open(dir, slog.New(slog.NewTextHandler(&log, nil))))
	assert.NoError(t, os.Remove(dir))
	l.Add(Record{Index: 1})
	l.Add(Record{Index: 2})
	assert.Equal(t, "the number of warnings", strings.Count(log.String(), "cannot be recorded"), 1)
}
