package storage

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"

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
	if err == nil && r.Dir.Info().Status() == Member {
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

func TestDamageAtAnyPositionIsNoticedOrHarmless(t *testing.T) { sampleAndAll(t, 60, damageFiles) }

func damageFiles(t *testing.T, sample int) {
	for i := range 8 {
		kind, keys := []LogKind{WAL, Bolt}[i&1], []string{"", "a"}[i>>1&1]
		snapshots := i >= 4
		t.Run(fmt.Sprintf("%s,keys=%s,snapshots=%t", kind, keys, snapshots), func(t *testing.T) {
			t.Parallel()
			n := newMember(t, kind, keys, 1024)
			must(t, errors.Join(n.append(1, 2, 5, 200), n.append(1, 6, 8, 5), n.vote(2), n.Log.DeleteRange(8, 8)))
			if snapshots {
				must(t, errors.Join(n.snapshot(1, 2, "n1"), n.snapshot(1, 4, "n2"), n.Log.DeleteRange(1, 3)))
			}
			must(t, errors.Join(n.append(2, 8, 9, 150), n.append(2, 10, 10, 100)))
			withoutLast := n.contents()
			must(t, n.append(2, 11, 11, 5))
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

// Earlier releases write no mark, and a power failure can leave an old one.
func TestDamageThatACompleteWriteFollowsIsNoticedWithoutTheMark(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	for i := uint64(2); i < 10; i += 2 {
		must(t, n.append(1, i, i+1, 85))
	}
	earlier, err := readFrames(n.tail())
	must(t, errors.Join(err, n.append(1, 10, 10, 5)))
	r := newTrial(n)
	delete(r.intact, filepath.Join(n.path(), logPaths[WAL], walMarkFile))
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
		must(t, n.append(1, 2, 2, size))
		want, earlier := n.contents(), n.image()[n.tail()]
		used, err := readFrames(n.tail())
		must(t, errors.Join(err, n.append(1, 3, 3, 10), n.append(1, 4, 4, 10)))
		n.load(n.image().with(n.tail(), earlier))
		if likeALostSector := len(used)%sectorSize == 0; likeALostSector {
			if err := n.restart(); !isDamage(err) || !strings.Contains(err.Error(), `delete the file "mark"`) {
				t.Fatalf("got %v, want a DamagedError with advice for a copy", err)
			}
			must(t, os.Remove(filepath.Join(n.path(), logPaths[WAL], walMarkFile)))
		}
		must(t, n.restart())
		if got := n.contents(); got != want {
			t.Errorf("the copy has\n%s, want\n%s", got, want)
		}
	}
}

func TestALongLogThatIsOlderThanItsMarkCountsAsShortened(t *testing.T) {
	for kind, mark := range map[LogKind]string{WAL: filepath.Join(logPaths[WAL], walMarkFile), Bolt: logPaths[Bolt] + boltMarkSuffix} {
		n := newMember(t, kind, "", 4096)
		must(t, n.append(1, 2, 9, 10))
		earlier, path := n.image(), filepath.Join(n.path(), mark)
		must(t, errors.Join(n.Log.DeleteRange(3, 9), n.append(2, 3, 4, 10), n.restart()))
		if n.Dir.Info().Shortened {
			t.Errorf("%s: a truncation counts as a shortened log", kind)
		}
		n.load(earlier.with(path, n.image()[path]))
		must(t, n.restart())
		if !n.Dir.Info().Shortened {
			t.Errorf("%s: a log from before the truncation does not count as shortened", kind)
		}
	}
}

func TestASpareCopyOfASnapshotIsIgnored(t *testing.T) {
	n := newMember(t, WAL, "", 4096)
	must(t, errors.Join(n.append(1, 2, 9, 10), n.snapshot(1, 2, "n1")))
	original := filepath.Join(n.path(), snapshotsDir, *n.Snapshots.latest.Load())
	must(t, os.CopyFS(original+".bak", os.DirFS(original)))
	wrong := fmt.Appendf(nil, `{"Version":1,"ID":%q,"Index":99,"Term":1}`, filepath.Base(original))
	must(t, os.WriteFile(filepath.Join(original+".bak", description), wrong, 0o600))
	for i, want := range []int{1, 2, 2} {
		must(t, n.restart())
		if list, err := n.Snapshots.List(); len(list) != want || list[0].Index != uint64(2+i) {
			t.Errorf("got %d snapshots and %v, want %d, up to entry %d", len(list), err, want, 2+i)
		}
		must(t, n.snapshot(1, uint64(3+i), "n1"))
	}
}

// The start of a page has its number of elements, and the numbers of other pages. Those may then name an older version.
func TestFlippedBitsInTheTreeOfABoltLogAreNoticed(t *testing.T) {
	n := newMember(t, Bolt, "", 0)
	for i := uint64(2); i <= 13; i++ {
		must(t, n.append(1, i, i, 500))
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
		must(t, n.restart())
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
	must(t, errors.Join(n.append(1, 2, 9, 10), n.snapshot(1, 2, "n1"), n.snapshot(1, 6, "n1"), n.Log.DeleteRange(1, 3)))
	ids, err := n.Snapshots.ids()
	must(t, err)
	for _, id := range ids {
		must(t, os.RemoveAll(filepath.Join(n.path(), snapshotsDir, id)))
		if err := n.restart(); !isDamage(err) {
			t.Errorf("without %s: got %v, want a DamagedError", id, err)
		}
	}
}

func TestFilesThatAreMissingBesideASnapshotAreDataLoss(t *testing.T) {
	for _, pattern := range []string{votesFile, "wal/*"} {
		n := newMember(t, WAL, "", 4096)
		must(t, errors.Join(n.snapshot(1, 1, "n1"), n.Log.DeleteRange(1, 1)))
		n.stop()
		files, _ := filepath.Glob(filepath.Join(n.path(), pattern))
		for _, file := range files {
			must(t, os.Remove(file))
		}
		must(t, n.restart())
		if got := n.Dir.Info().Status(); got != DataLost {
			t.Errorf("without %s, the status is %d, want DataLost", pattern, got)
		}
		n.stop()
		var log strings.Builder
		stopped, err := OpenStopped(n.path(), "", slog.New(slog.NewTextHandler(&log, nil)))
		must(t, err)
		stopped.Close()
		if !strings.Contains(log.String(), "has lost data") {
			t.Errorf("without %s, the tools for stopped nodes log %q, want a warning", pattern, &log)
		}
	}
}
