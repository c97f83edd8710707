package upload

import (
	"errors"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAMajorityIsMoreThanHalfOfTheVoters(t *testing.T) {
	// Y and N are voters with and without a copy, and y and n are non-voters.
	for members, want := range map[string]bool{"Y": true, "YYN": true, "YYNnn": true, "YN": false, "YNN": false, "YNNyy": false, "": false} {
		var sent fanOut
		var counted inventories
		for _, letter := range members {
			m := raftstore.Member{Voter: letter == 'Y' || letter == 'N'}
			to, has := &target{Member: m, err: io.EOF}, &inventory{Member: m}
			if letter == 'Y' || letter == 'y' {
				to.err, has.Files = nil, []string{"hash"}
			}
			sent.targets = append(sent.targets, to)
			counted = append(counted, has)
		}
		if err := sent.err(); (err == nil) != want || counted.hasMajority(func(n *inventory) bool { return n.has("hash") }) != want {
			t.Errorf("%s: the upload returns %v; it and the count should find a majority: %t", members, err, want)
		}
	}
}

func TestAnUploadWaitsForTheSyncsOfAMajority(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.disks["n2"].FailNextSync()
		c.disks["n3"].FailNextSync()
		assert.ErrorIs(t, "with two failed syncs", c.put("ann", "hello"), ErrUnavailable)
		assert.ErrorIs(t, "reading the refused file", c.read(0, "hello"), ErrNotFound)

		c.disks["n3"].UpdateCondition(func(d *simdisk.Condition) { d.Hung = true })
		assert.ErrorIs(t, "with one hung disk", c.put("ann", "hello"), nil)
		c.disks["n3"].UpdateCondition(func(d *simdisk.Condition) { d.Hung = false })
	})
}

func TestAnUploadIsSkippedOnlyIfTheFileIsSafeForAnotherHour(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s, hash := c.store(0), hashOf("hello")
		wantMissing := func(when string, want int) {
			t.Helper()
			if got, err := s.Check(c.Ctx(), "ann", map[string]int64{hash: 5}); err != nil || len(got) != want {
				t.Errorf("%s: got %q, %v; want %d files to upload", when, got, err, want)
			}
		}
		assert.NoError(t, c.put("ann", "hello"))
		expiry := time.Now().Add(time.Hour).UnixMilli()
		time.Sleep(time.Second)
		c.lose("hello", 0)
		wantMissing("with two copies", 0)
		if f, _ := s.cfg.State.View().AnyFile(hash); f.Expired(expiry) {
			t.Error("the file expires an hour after its upload, although it was checked later")
		}
		c.lose("hello", 1)
		wantMissing("with one copy", 1)
		c.lose("hello", 2)
		assert.NoError(t, s.audit(c.Ctx()))
		assert.ErrorIs(t, "reading a lost file", c.read(0, "hello"), ErrNotFound)
		assert.NoError(t, c.put("bob", "hello"))
		wantMissing("while the user's record says that it is lost", 1)
	})
}

func TestNothingIsAcknowledgedWithoutItsRecord(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		assert.NoError(t, c.put("ann", "hello"))
		c.Nodes[1].Disk.Hang()
		c.Nodes[2].Disk.Hang()
		var requests sync.WaitGroup
		for what, request := range map[string]func() (any, error){
			"an upload": func() (any, error) { return nil, c.put("ann", "bye") },
			"a renewal": func() (any, error) { return c.store(0).Check(c.Ctx(), "ann", map[string]int64{hashOf("hello"): 5}) },
			"pruning":   func() (any, error) { return c.store(0).Prune(c.Ctx(), propose.Request{User: "ann"}) },
		} {
			requests.Go(func() {
				if _, err := request(); err == nil {
					t.Errorf("%s has succeeded while the log commits nothing", what)
				}
			})
		}
		requests.Wait()
	})
}

func TestAnUploadThatCannotSucceedEndsAtOnce(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		put := func(r io.Reader) error { return c.store(0).Put(c.Ctx(), "ann", hashOf("hello"), 5, r) }
		assert.ErrorIs(t, "a client that breaks off", put(iotest.ErrReader(syscall.ECONNRESET)), syscall.ECONNRESET)
		synctest.Wait()
		c.store(1).disk.minFree, c.store(2).disk.minFree = 1<<56, 1<<56
		contents := strings.NewReader("hello")
		if err := put(contents); !errors.Is(err, ErrNoSpace) || contents.Len() != 5 {
			t.Errorf("got %v with %d bytes unread, want ErrNoRoom before the client sends any", err, contents.Len())
		}
	})
}

func TestCopiesOnHalfOfTheVotersAreNotEnough(t *testing.T) {
	// A voter has a copy (y) or not (n). A non-voter (-) has one.
	for members, want := range map[string]bool{"": false, "y": true, "yn": false, "yn-": false, "yyn": true, "yynn": false, "yyynn": true} {
		if got := hasMajority([]rune(members), func(m rune) (voter, agrees bool) { return m != '-', m != 'n' }); got != want {
			t.Errorf("%q: got %t, want %t", members, got, want)
		}
	}
}
