package storage

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

var everyBit = flag.Bool("every-bit", false, "flip all bits of each byte in turn, instead of a random one")

// harm is one way to damage a file.
type harm struct {
	how      string
	from, to int
	apply    func(data []byte) []byte // returns nil for a missing file
}

// harms lists the damage for each position. Within long runs of zeros, it tries only whole sectors.
func harms(data []byte, dice *rand.Rand) []harm {
	cut := func(at int) harm { return harm{"cut off", at, len(data), func(b []byte) []byte { return b[:at] }} }
	all := []harm{{"missing", 0, len(data), func([]byte) []byte { return nil }}, cut(0)}
	for at := range data {
		if end := min(at+sectorSize, len(data)); at%sectorSize == 0 {
			all = append(all, cut(at+dice.IntN(end-at)), harm{"zeros", at, end, func(b []byte) []byte {
				clear(b[at:end])
				return b
			}}, harm{"noise", at, end, func(b []byte) []byte {
				_, _ = rand.NewChaCha8([32]byte{byte(at / sectorSize)}).Read(b[at:end])
				return b
			}})
		}
		if near := data[max(at-16, 0) : at+1]; bytes.Equal(near, zeros[:len(near)]) && at >= 16 {
			continue
		}
		for _, bit := range dice.Perm(8) {
			all = append(all, flip(at, bit))
			if !*everyBit {
				break
			}
		}
	}
	return all
}

func flip(at, bit int) harm {
	return harm{fmt.Sprint("bit ", bit), at, at + 1, func(b []byte) []byte {
		b[at] ^= 1 << bit
		return b
	}}
}

// trial damages the files of a node in one way after another.
type trial struct {
	*node
	intact, current image
	want            string
}

func newTrial(n *node) *trial {
	want := n.contents()
	n.stop()
	return &trial{node: n, intact: n.image(), current: n.image(), want: want}
}

// try makes sure that the node refuses to start, knows that it has lost data, or works and has everything.
// It may also have the contents in allowed.
func (r *trial) try(path string, h harm, allowed ...string) {
	r.t.Helper()
	damaged := r.intact.with(path, h.apply(bytes.Clone(r.intact[path])))
	r.replace(r.current, damaged)
	what := fmt.Sprintf("%s, %s at %d", strings.TrimPrefix(path, r.path()), h.how, h.from)
	err := r.restart()
	if err == nil && r.Dir.Info().Status() == StatusMember {
		if got := r.contents(); got != r.want && !slices.Contains(allowed, got) {
			r.t.Fatalf("%s: the node has\n%s, want\n%s", what, got, r.want)
		}
		next := extent(r.Log).last + 1
		if err := errors.Join(r.append(9, next, next, 10), r.Files.Check()); err != nil {
			r.t.Fatalf("%s: after an append: %v", what, err)
		}
	}
	r.stop()
	r.current = r.image()
	if err != nil && (!isDamage(err) || errors.Is(err, errs.ErrWrongVersion) || errors.As(err, new(*errs.KeyError))) {
		r.t.Fatalf("%s: got %v, want only a DamagedError", what, err)
	}
	if err != nil && !maps.EqualFunc(r.current, damaged, bytes.Equal) {
		r.t.Fatalf("%s: the files were changed before the node stopped with %v", what, err)
	}
}

func TestDamageAtAnyPositionIsNoticedOrHarmless(t *testing.T) { sampleAndAll(t, 251, damageFiles) }

func damageFiles(t *testing.T, sample int) {
	for i := range 8 {
		kind, keys := []LogKind{WAL, Bolt}[i&1], []string{"", "a"}[i>>1&1]
		snapshots := i >= 4
		t.Run(fmt.Sprintf("%s,keys=%s,snapshots=%t", kind, keys, snapshots), func(t *testing.T) {
			t.Parallel()
			n := newMember(t, kind, keys, 1024)
			assert.NoError(t, errors.Join(n.append(1, 2, 5, 200), n.append(1, 6, 8, 5), n.vote(2), n.Log.DeleteRange(8, 8)))
			if snapshots {
				assert.NoError(t, errors.Join(n.snapshot(1, 2, "n1"), n.snapshot(1, 4, "n2"), n.Log.DeleteRange(1, 3)))
			}
			assert.NoError(t, errors.Join(n.append(2, 8, 9, 150), n.append(2, 10, 10, 100)))
			withoutLast := n.contents()
			assert.NoError(t, n.append(2, 11, 11, 5))
			r := newTrial(n)
			dice := rand.New(rand.NewPCG(uint64(i), 0))
			for _, path := range slices.Sorted(maps.Keys(r.intact)) {
				if name := filepath.Base(path); keys != "" && (name == votesFile || name == metadb.FileName) {
					continue // they are not encrypted
				}
				for j, h := range harms(r.intact[path], dice) {
					switch {
					case j >= 2 && dice.IntN(sample) > 0:
					case filepath.Ext(path) == ".wal" && (h.how == "zeros" || h.how == "cut off"):
						r.try(path, h, withoutLast) // as after a torn write
					default:
						r.try(path, h)
					}
				}
			}
		})
	}
}

// Earlier releases write no watermark, and a power failure can leave an old one.
func TestDamageThatACompleteWriteFollowsIsNoticedWithoutTheMark(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	for i := uint64(2); i < 10; i += 2 {
		assert.NoError(t, n.append(1, i, i+1, 85))
	}
	earlier, err := readFrames(n.tail())
	assert.NoError(t, errors.Join(err, n.append(1, 10, 10, 5)))
	r := newTrial(n)
	delete(r.intact, filepath.Join(n.path(), logPaths[WAL], walWatermarkFile))
	tail := n.tail()
	for _, h := range harms(r.intact[tail], rand.New(rand.NewPCG(1, 0))) {
		if h.to <= len(earlier) {
			r.try(tail, h)
		}
	}
}

// A copy of a running node has the files of different moments.
func TestALogThatWasCopiedBeforeItsMarkOpens(t *testing.T) {
	for size := 8; size <= sectorSize; size += 8 {
		n := newMember(t, WAL, "", 4096)
		assert.NoError(t, n.append(1, 2, 2, size))
		want, earlier := n.contents(), n.image()[n.tail()]
		used, err := readFrames(n.tail())
		assert.NoError(t, errors.Join(err, n.append(1, 3, 3, 10), n.append(1, 4, 4, 10)))
		n.load(n.image().with(n.tail(), earlier))
		if likeALostSector := len(used)%sectorSize == 0; likeALostSector {
			if err := n.restart(); !isDamage(err) || !strings.Contains(err.Error(), `delete the file "mark"`) {
				t.Fatalf("got %v, want a DamagedError with advice for a copy", err)
			}
			assert.NoError(t, os.Remove(filepath.Join(n.path(), logPaths[WAL], walWatermarkFile)))
		}
		assert.NoError(t, n.restart())
		if got := n.contents(); got != want {
			t.Errorf("the copy has\n%s, want\n%s", got, want)
		}
	}
}

func TestALongLogThatIsOlderThanItsMarkCountsAsShortened(t *testing.T) {
	for kind, mark := range map[LogKind]string{
		WAL: filepath.Join(logPaths[WAL], walWatermarkFile), Bolt: logPaths[Bolt] + boltWatermarkSuffix,
	} {
		n := newMember(t, kind, "", 4096)
		assert.NoError(t, n.append(1, 2, 9, 10))
		earlier, path := n.image(), filepath.Join(n.path(), mark)
		assert.NoError(t, errors.Join(n.Log.DeleteRange(3, 9), n.append(2, 3, 4, 10), n.restart()))
		if n.Dir.Info().LostTail {
			t.Errorf("%s: a truncation counts as a shortened log", kind)
		}
		n.load(earlier.with(path, n.image()[path]))
		assert.NoError(t, n.restart())
		if !n.Dir.Info().LostTail {
			t.Errorf("%s: a log from before the truncation does not count as shortened", kind)
		}
	}
}

func TestASpareCopyOfASnapshotIsIgnored(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	assert.NoError(t, errors.Join(n.append(1, 2, 9, 10), n.snapshot(1, 2, "n1")))
	original := filepath.Join(n.path(), snapshotsDir, *n.Snapshots.latestID.Load())
	assert.NoError(t, os.CopyFS(original+".bak", os.DirFS(original)))
	wrong := fmt.Appendf(nil, `{"Version":1,"ID":%q,"Index":99,"Term":1}`, filepath.Base(original))
	assert.NoError(t, os.WriteFile(filepath.Join(original+".bak", snapshotMetaFile), wrong, 0o600))
	for i, want := range []int{1, 2, 2} {
		assert.NoError(t, n.restart())
		if list, err := n.Snapshots.List(); len(list) != want || list[0].Index != uint64(2+i) {
			t.Errorf("got %d snapshots and %v, want %d, up to entry %d", len(list), err, want, 2+i)
		}
		assert.NoError(t, n.snapshot(1, uint64(3+i), "n1"))
	}
}

// The start of a page has its number of elements, and the numbers of other pages. Those may then name an older version.
func TestFlippedBitsInTheTreeOfABoltLogAreNoticed(t *testing.T) {
	n := newMember(t, Bolt, "", 0)
	for i := uint64(2); i <= 13; i++ {
		assert.NoError(t, n.append(1, i, i, 500))
		if i < 10 {
			continue
		}
		r, path := newTrial(n), filepath.Join(n.path(), logPaths[Bolt])
		for page := 2 * os.Getpagesize(); page < len(r.intact[path]); page += os.Getpagesize() {
			data := r.intact[path][page:][:os.Getpagesize()]
			places := []int{10}
			if bucket := bytes.Index(data, []byte("logs")); bucket >= 0 {
				places = append(places, bucket+len("logs"))
			} else if isBranch := data[8] == 1; isBranch {
				places = append(places, 16+8, 16*int(data[10])+8) // its first and last child
			}
			for j := range 4 * len(places) {
				r.try(path, flip(page+places[j/4], j%4))
			}
		}
		n.load(r.intact)
		assert.NoError(t, n.restart())
	}
}

// bbolt would overwrite the page at its next commit.
func TestAUsedPageThatIsListedAsFreeIsDamage(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	n.stop()
	path := filepath.Join(n.path(), logPaths[WAL], metadb.FileName)
	files := n.image()
	for page := range slices.Chunk(files[path], os.Getpagesize()) {
		if listsFreePages := page[8] == 16; listsFreePages {
			copy(page[16:], page[:8])
		}
	}
	n.load(files)
	if err := n.restart(); !isDamage(err) {
		t.Errorf("got %v, want a DamagedError", err)
	}
}

func TestAGapBetweenTheSnapshotAndTheLogIsDamage(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	assert.NoError(t, errors.Join(n.append(1, 2, 9, 10), n.snapshot(1, 2, "n1"), n.snapshot(1, 6, "n1"), n.Log.DeleteRange(1, 3)))
	ids, err := n.Snapshots.ids()
	assert.NoError(t, err)
	for _, id := range ids {
		assert.NoError(t, os.RemoveAll(filepath.Join(n.path(), snapshotsDir, id)))
		if err := n.restart(); !isDamage(err) {
			t.Errorf("without %s: got %v, want a DamagedError", id, err)
		}
	}
}

func TestFilesThatAreMissingBesideASnapshotAreDataLoss(t *testing.T) {
	for _, pattern := range []string{votesFile, "wal/*"} {
		n := newMember(t, WAL, "", 4096)
		assert.NoError(t, errors.Join(n.snapshot(1, 1, "n1"), n.Log.DeleteRange(1, 1)))
		n.stop()
		files, _ := filepath.Glob(filepath.Join(n.path(), pattern))
		for _, file := range files {
			assert.NoError(t, os.Remove(file))
		}
		assert.NoError(t, n.restart())
		if got := n.Dir.Info().Status(); got != StatusDataLost {
			t.Errorf("without %s, the status is %d, want DataLost", pattern, got)
		}
		n.stop()
		var log strings.Builder
		stopped, err := OpenOffline(n.path(), "", slog.New(slog.NewTextHandler(&log, nil)))
		assert.NoError(t, err)
		stopped.Close()
		if !strings.Contains(log.String(), "has lost data") {
			t.Errorf("without %s, the tools for stopped nodes log %q, want a warning", pattern, &log)
		}
	}
}

// An operator who reads of damage deletes the node's data.
func TestALackOfPermissionsOrResourcesIsNotDamage(t *testing.T) {
	for _, cause := range []error{
		syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENOMEM,
	} {
		if err := damage("wal", "the log", &fs.PathError{Err: cause}); isDamage(err) || !errors.Is(err, cause) {
			t.Errorf("got %v, want only the cause", err)
		}
	}
}

func TestALostSectorOfTheLastAppendIsRememberedUntilTheNodeJoins(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	want := n.contents()
	assert.NoError(t, n.append(1, 2, 2, 2000))
	files := n.image()
	clear(files[n.tail()][sectorSize:][:sectorSize])
	n.load(files)
	obstacle := filepath.Join(n.path(), metaFile+tmpSuffix)
	assert.NoError(t, os.Mkdir(obstacle, 0o700))
	if n.restart() == nil {
		t.Error("the node starts although it cannot record the loss")
	}
	assert.NoError(t, os.Remove(obstacle))
	for start := range 2 {
		n.wantAfterRestart("without the sector", want)
		if !n.Dir.Info().LostTail {
			t.Fatalf("at start %d, the log does not count as shortened", start)
		}
	}
	assert.NoError(t, errors.Join(n.Dir.Update((*NodeInfo).BecomeMember), n.restart()))
	if n.Dir.Info().LostTail {
		t.Error("the log still counts as shortened")
	}
}

func TestALogThatEndsBeforeItsFirstEntryIsDamage(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	earlier := n.image()[n.tail()]
	assert.NoError(t, errors.Join(n.append(1, 2, 5, 10), n.snapshot(1, 3, "n1"), n.Log.DeleteRange(1, 3)))
	n.load(n.image().with(n.tail(), earlier))
	if err := n.restart(); !isDamage(err) || !strings.Contains(err.Error(), n.tail()) {
		t.Errorf("got %v, want a DamagedError that names the segment", err)
	}
}

func TestAListOfSegmentsThatContradictsItselfOrTheFilesIsRefused(t *testing.T) {
	var list types.PersistentState
	var files map[uint64]uint64
	for name, change := range map[string]func(){
		"a repeated id":             func() { list.Segments[0].ID = 2 },
		"no first index":            func() { list.Segments[0].BaseIndex = 0 },
		"a start before the file's": func() { list.Segments[0].MinIndex = 1 },
		"a start after the end":     func() { list.Segments[0].MinIndex = 6 },
		"a gap between segments":    func() { list.Segments[0].MaxIndex = 4 },
		"a gap within a segment":    func() { list.Segments[1].MinIndex = 7 },
		"two tails":                 func() { list.Segments[0].SealTime = time.Time{} },
		"no tail":                   func() { list.Segments[1].SealTime = time.Now() },
		"a tail with an end":        func() { list.Segments[1].MaxIndex = 7 },
		"a next id that is in use":  func() { list.NextSegmentID = 2 },
		"a file with another start": func() { files[2] = 7 },
		"a later file":              func() { files[3] = 9 },
	} {
		files = make(map[uint64]uint64)
		list = types.PersistentState{NextSegmentID: 3, Segments: []types.SegmentInfo{
			{ID: 1, BaseIndex: 2, MinIndex: 3, MaxIndex: 5, SealTime: time.Now()}, {ID: 2, BaseIndex: 6, MinIndex: 6},
		}}
		assert.NoError(t, checkSegmentList(list, files))
		change()
		if checkSegmentList(list, files) == nil {
			t.Errorf("a list with %s is accepted", name)
		}
	}
}

// These are the places that only one check covers, and that a sample of all positions may miss.
func TestDamageThatLeavesAFileWellFormedIsNoticed(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	assert.NoError(t, errors.Join(n.Files.Stable.SaveCampaign(2, []byte("candidate")), n.snapshot(1, 1, "member")))
	assert.NoError(t, errors.Join(n.append(1, 2, 2, 5000), n.append(1, 3, 3, 10), n.append(1, 4, 4, 10)))
	r := newTrial(n)
	for path, data := range r.intact {
		for _, text := range []string{"candidate", "member", "state", "cccccccccc", "dddddddddd", "eeeeeeeeee"} {
			if at := bytes.Index(data, []byte(text)); at >= 0 {
				r.try(path, flip(at, 0))
			}
		}
		if filepath.Ext(path) == ".db" {
			const checksum = 72 // of a meta page; bbolt would fall back on the other one
			r.try(path, flip(checksum, 0))
			r.try(path, flip(os.Getpagesize()+checksum, 0))
		}
	}
	r.try(n.tail(), harm{how: "missing", apply: func([]byte) []byte { return nil }})
}

// raft-wal would delete the segments that it does not list.
func TestAnEarlierListOfSegmentsIsDamage(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	path := filepath.Join(n.path(), logPaths[WAL], metadb.FileName)
	earlier := n.image()[path]
	assert.NoError(t, errors.Join(n.append(1, 2, 2, 2000), n.append(1, 3, 3, 2000), n.append(1, 4, 4, 10)))
	newTrial(n).try(path, harm{how: "an earlier version", apply: func([]byte) []byte { return earlier }})
}

// After a power failure, the watermark may know of the segment, but not of its entries.
func TestAMissingSegmentThatTheMarkNamesIsDamage(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, errors.Join(n.append(1, 2, 2, 2000), n.restart()))
	n.load(n.image().with(n.tail(), nil))
	if err := n.restart(); !isDamage(err) {
		t.Errorf("got %v, want a DamagedError", err)
	}
}

// Otherwise, a power failure would look like lost data.
func TestTheMarkOfABoltLogIsCurrentButNeverAheadOfTheDisk(t *testing.T) {
	path := filepath.Join(fastDir(t), logPaths[Bolt])
	log, err := openBoltLog(path)
	assert.NoError(t, err)
	defer log.Close()
	defer durable.Mount(path, unsyncedDisk{})()
	err = log.StoreLog(entry(1))
	if mark, found := readRecord[boltWatermark](path + boltWatermarkSuffix); err == nil || !found || mark.LastIndex != 0 {
		t.Errorf("got the error %v and the mark %+v, want a failure and the mark of the empty log", err, mark)
	}
}

// unsyncedDisk makes each write, and fails each sync.
type unsyncedDisk struct{ plainDisk }

func (unsyncedDisk) Sync(*os.File) error { return syscall.EIO }
func (unsyncedDisk) Delegate(write func() error, _ ...string) error {
	return errors.Join(write(), syscall.EIO)
}

func TestADamagedMarkIsIgnored(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	files := n.image()
	files[filepath.Join(n.path(), logPaths[WAL], walWatermarkFile)][crc32.Size]++
	n.load(files)
	assert.NoError(t, n.restart())
	if n.Dir.Info().LostTail {
		t.Error("an intact log counts as shortened")
	}
}
