package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// echo counts the commands that it accepts, and keeps nothing else. It has no log time unless a command has a key.
func echo(count *int, text string) (string, error) {
	if text[0] == '!' {
		return "", errors.New(text)
	}
	*count++
	return text, nil
}

type echoNode = storetest.Node[*raftstore.Replicated[int, string, string]]

type echoCluster struct {
	*storetest.Cluster[*raftstore.Replicated[int, string, string]]
	t     *testing.T
	ahead atomic.Int64 // of the clocks, as a time.Duration
}

func startEcho(t *testing.T, tune func(*raftstore.Config)) *echoCluster {
	c := &echoCluster{t: t}
	c.Cluster = storetest.Replicate(t, echo, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.KeyRetention = time.Hour
		cfg.Hooks.AfterApply, cfg.Hooks.Inspect = nil, nil // one test makes a state differ
		cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }
		tune(cfg)
	}})
	c.Until("all members to be healthy", func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *echoNode) bool {
			n.Store().CheckMembers(c.Ctx())
			return slices.ContainsFunc(n.Store().Status().Members, func(m raftstore.Member) bool { return !m.Healthy || m.Problem != "" })
		})
	})
	return c
}

func (c *echoCluster) backup(n int) string {
	var archive bytes.Buffer
	assert.NoError(c.t, c.Nodes[n].Store().WaitLeader(c.Ctx()))
	assert.NoError(c.t, c.Nodes[n].Store().SaveSnapshot(c.Ctx(), &archive))
	return archive.String()
}

// filesWith counts the files of all nodes that contain a text.
func (c *echoCluster) filesWith(text string) (count int) {
	for _, n := range c.Nodes {
		assert.NoError(c.t, filepath.WalkDir(n.Dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && bytes.Contains(assert.Must(os.ReadFile(path)), []byte(text)) {
				count++
			}
			return err
		}))
	}
	return count
}

func TestResultsLeaveTheBackupsOfAnIdleClusterAfterTheRetention(t *testing.T) {
	for _, background := range []bool{false, true} {
		t.Run(fmt.Sprint("background=", background), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startEcho(t, func(cfg *raftstore.Config) { cfg.BackgroundSnapshots = background })
				c.Leader()
				assert.Must(c.Nodes[0].Inside().Do(c.Ctx(), "a result"))
				_, err := c.Nodes[1].Inside().Do(c.Ctx(), "!an error")
				assert.ErrorContains(t, err, "an error")
				c.Applied()
				c.ahead.Add(int64(59 * time.Minute))
				assert.Contains(t, c.backup(0), "a result", "an error")
				c.Nodes[0].Crash()
				c.Nodes[0].Start()
				c.Leader()
				c.ahead.Add(int64(2 * time.Minute))
				for n := range c.Nodes {
					assert.NotContains(t, c.backup(n), "a result", "an error")
				}
			})
		})
	}
}

func TestTheBackupOfAStoppedNodeGoesByTheProgramsRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(*raftstore.Config) {})
		c.Leader()
		assert.Must(c.Nodes[0].Inside().DoWithKey(c.Ctx(), "first", "an old result"))
		c.ahead.Add(int64(61 * time.Minute))
		assert.Must(c.Nodes[1].Inside().DoWithKey(c.Ctx(), "second", "a recent result"))
		c.Applied()
		c.Nodes[0].Crash()
		var archive bytes.Buffer
		machine := raftstore.MachineFor(raftstore.Config{KeyRetention: time.Hour}, echo)
		assert.NoError(t, raftstore.ExportSnapshot(c.Nodes[0].Dir, "", "", machine, &archive))
		assert.Contains(t, archive.String(), "a recent result")
		assert.NotContains(t, archive.String(), "an old result")
	})
}

func TestAKeyOutlivesItsResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var retention atomic.Int64
		retention.Store(int64(time.Hour))
		c := startEcho(t, func(cfg *raftstore.Config) { cfg.KeyRetention = time.Duration(retention.Load()) })
		assert.Must(c.Leader().Inside().DoWithKey(c.Ctx(), "the key", "a secret"))
		c.Applied()
		c.ahead.Add(int64(59 * time.Minute))
		assert.Contains(t, c.backup(0), "a secret", `"body":`)
		c.ahead.Add(int64(2 * time.Minute))
		for n := range c.Nodes {
			assert.NotContains(t, c.backup(n), "a secret", `"body":`)
		}
		retention.Store(int64(2 * time.Hour))
		for _, n := range c.Nodes {
			n.Crash()
			n.Start()
		}
		_, err := c.Leader().Inside().DoWithKey(c.Ctx(), "the key", "a secret")
		assert.ErrorIs(t, "a repetition", err, raftstore.ErrResultLost)
		assert.NoError(t, c.Leader().Inside().Read(c.Ctx(), func(count *int) { assert.Equal(t, "the executions", *count, 1) }))
	})
}

func TestAPurgeUnderLoadLosesNoCommandAndLeavesNoHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(*raftstore.Config) {})
		leader := c.Leader()
		assert.Must(leader.Inside().Do(c.Ctx(), "a secret"))
		for n := range c.Nodes {
			c.backup(n)
		}
		const callers, each = 4, 50
		var load sync.WaitGroup
		assert.Must(leader.Inside().Do(c.Ctx(), "this acknowledges the first result"))
		for range callers {
			load.Go(func() {
				for range each {
					assert.Must(leader.Inside().Do(c.Ctx(), "load"))
				}
			})
		}
		for _, n := range c.Nodes {
			assert.Equal(t, "the members", len(assert.Must(n.Store().Purge(c.Ctx()))), len(c.Nodes))
		}
		load.Wait()
		for _, n := range c.Nodes {
			n.Crash()
		}
		assert.Equal(t, "the files with the secret", c.filesWith("a secret"), 0)
		assert.NoError(t, os.RemoveAll(c.Nodes[2].Dir))
		for _, n := range c.Nodes {
			n.Start()
		}
		assert.NoError(t, c.Leader().Inside().Read(c.Ctx(), func(count *int) { assert.Equal(t, "the count", *count, 2+callers*each) }))
		c.Same()
	})
}

func TestAPurgeDeletesNothingUnlessEveryMemberCanDoWithoutItsHistory(t *testing.T) {
	for name, tc := range map[string]struct {
		harm func(*echoCluster, *echoNode)
		want string
	}{
		"a member is down": {func(_ *echoCluster, n *echoNode) { n.Crash() }, "does not respond"},
		"a state differs": {func(c *echoCluster, n *echoNode) {
			assert.NoError(c.t, n.Inside().Read(c.Ctx(), func(count *int) { *count += 7 }))
		}, "its state differs"},
		"a disk fails": {func(_ *echoCluster, n *echoNode) {
			n.Disk.Fail(errors.New("no space"))
		}, "nothing was purged"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startEcho(t, func(*raftstore.Config) {})
				leader := c.Leader()
				assert.Must(leader.Inside().Do(c.Ctx(), "a secret"))
				assert.Must(leader.Inside().Do(c.Ctx(), "this acknowledges the first result"))
				c.Applied()
				harmed := c.Others(leader)[1]
				tc.harm(c, harmed)
				_, err := leader.Store().Purge(c.Ctx())
				assert.Contains(t, err, "nothing was purged", harmed.ID, tc.want)
				harmed.Disk.Heal()
				assert.Equal(t, "the files with the secret", c.filesWith("a secret"), len(c.Nodes))
			})
		})
	}
}

func TestAPurgeNamesTheCopiesThatEachMemberStillHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(*raftstore.Config) {})
		assert.Must(c.Leader().Inside().Do(c.Ctx(), "a secret"))
		copies := make(map[string]string)
		for _, n := range c.Nodes {
			copies[n.ID] = filepath.Join(n.Dir, "set-aside-1") // as after a repair
			assert.NoError(t, os.Mkdir(copies[n.ID], 0o700))
		}
		purged := assert.Must(c.Leader().Store().Purge(c.Ctx()))
		assert.Equal(t, "the members", len(purged), len(c.Nodes))
		for _, member := range purged {
			assert.Elements(t, "the copies of "+member.ID, member.Copies, []string{copies[member.ID]})
		}
	})
}

func TestAPurgeRefusesALogThatKeepsDeletedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(cfg *raftstore.Config) { cfg.LogStore = raftstore.Bolt })
		assert.Must(c.Leader().Inside().Do(c.Ctx(), "a secret"))
		_, err := c.Leader().Store().Purge(c.Ctx())
		assert.ErrorContains(t, err, "restart it with Config.LogStore WAL")
	})
}

func TestAPurgeWaitsForASlowFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(*raftstore.Config) {})
		leader := c.Leader()
		assert.Must(leader.Inside().Do(c.Ctx(), "a secret"))
		assert.Must(leader.Inside().Do(c.Ctx(), "this acknowledges the first result"))
		c.Others(leader)[0].Disk.Slow(300 * time.Millisecond)
		assert.Must(leader.Store().Purge(c.Ctx()))
		assert.Equal(t, "the files with the secret", c.filesWith("a secret"), 0)
	})
}

func TestAReplayDoesNotRestartTheRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(cfg *raftstore.Config) { cfg.KeyRetention = time.Minute })
		assert.Must(c.Leader().Inside().Do(c.Ctx(), "a secret"))
		c.Applied()
		for n, want := range []bool{true, false} {
			time.Sleep(35 * time.Second)
			c.Nodes[n].Crash()
			c.Nodes[n].Start()
			c.Leader()
			assert.Equal(t, "the backup has the result", strings.Contains(c.backup(n), "a secret"), want)
		}
	})
}

func TestAnOfflineCommandThatDoesNotKnowTheRetentionKeepsTheResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startEcho(t, func(cfg *raftstore.Config) { cfg.KeyRetention = 7 * 24 * time.Hour })
		leader := c.Leader()
		for _, text := range []string{"a secret", "two days later"} {
			assert.Must(leader.Inside().DoWithKey(c.Ctx(), text[:1], text))
			c.ahead.Add(int64(48 * time.Hour))
		}
		leader.Crash()
		for retention, want := range map[time.Duration]bool{0: true, time.Hour: false} {
			var archive bytes.Buffer
			machine := raftstore.MachineFor(raftstore.Config{KeyRetention: retention}, echo)
			assert.NoError(t, raftstore.ExportSnapshot(leader.Dir, "", "", machine, &archive))
			assert.Equal(t, "the backup has the result", strings.Contains(archive.String(), "a secret"), want)
		}
	})
}

func TestAnExpiredCommandIsNotMistakenForAnotherAfterAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		retention := time.Minute
		c := storetest.Replicate(t, (*listV1).push, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.KeyRetention = retention
		}})
		assert.Must(c.Leader().Inside().DoWithKey(c.Ctx(), "k", pushV1{7}))
		time.Sleep(2 * time.Minute)
		retention = time.Hour // so that the key outlives its command
		restartFromSnapshots(c)
		next := nextRelease(t, c.Nodes[0], (*listV2).push, toV2...)
		_, err := next.DoWithKey(c.Ctx(), "k", pushV2{ID: "8"})
		assert.ErrorContains(t, err, "can no longer be compared")
	})
}

func TestADeepResultLeavesTheBackupsAfterTheRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := Unchecked(t, func(_ *int, levels int) (json.RawMessage, error) { return nested(levels), nil }, 1,
			func(cfg *raftstore.Config) { cfg.KeyRetention = time.Minute })
		assert.Must(c.Leader().Inside().Do(c.Ctx(), 10_000))
		for _, want := range []bool{true, false} {
			time.Sleep(35 * time.Second)
			var archive bytes.Buffer
			assert.NoError(t, c.Leader().Store().SaveSnapshot(c.Ctx(), &archive))
			assert.Equal(t, "the backup has the result", strings.Contains(archive.String(), `"deep":`), want)
		}
	})
}
