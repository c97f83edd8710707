package node_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestJoinFollowsTheSharedRules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startHeld(t, 1, nil)
		if _, err := c.client(c.Leader()).Join(c.Ctx(), "n2", c.Nodes[0].Addr, true); !strings.Contains(fmt.Sprint(err), "n1 has the address") {
			t.Errorf("joining at the address of n1: got %v, want a refusal", err)
		}
	})
}

func TestOnlyTheLastBackupWithAnUploadedFileIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSaving(t, 1, t.TempDir(), func(cfg *node.Config) { cfg.Backup.Keep = 1 })
		n, path := c.Leader().Inside(), filepath.Join(t.TempDir(), "nightly")
		files := nodeadmin.Files{Program: node.Program(), Notes: io.Discard}
		save := func(when string, withFiles bool, wantKept int) raftstore.ArchiveContents {
			var b bytes.Buffer
			assert.NoError(t, files.Save(path, func(w io.Writer) error { return n.WriteBackup(c.Ctx(), io.MultiWriter(w, &b), withFiles) }))
			kept, _ := filepath.Glob(path + ".kept-*")
			assert.Equal(t, "copies "+when, len(kept), wantKept)
			said, err := raftstore.DescribeArchive(bytes.NewReader(b.Bytes()), "")
			assert.NoError(t, err)
			found, err := files.Contents(&b, "")
			assert.NoError(t, err)
			assert.Equal(t, "the description "+when, said.Contents, found)
			return found
		}
		put := func(text string) {
			assert.NoError(t, n.Uploads().Put(c.Ctx(), "ann", fmt.Sprintf("%x", sha256.Sum256([]byte(text))), 1, strings.NewReader(text)))
			time.Sleep(5 * time.Second)
		}
		time.Sleep(5 * time.Second)
		assert.Equal(t, "empty at first", save("at first", true, 0).Empty, true)
		put("a")
		assert.Equal(t, "empty with a file", save("with a file", true, 0).Empty, false)
		assert.NoError(t, os.RemoveAll(filepath.Join(c.Leader().Dir, node.UploadsDir)))
		time.Sleep(time.Minute)
		save("after the loss", true, 1)
		put("b")
		save("the next night", true, 1)
		save("another night", true, 1)
		save("without files", false, 2)
		put("c")
		save("again without files", false, 2)
		assert.Equal(t, "automatic backups, with the one that is set aside", len(c.backupsOf("n1")), 2)
		c.Leader().Stop()
	})
}

func TestHealthNoLongerCallsARestoredClusterEmpty(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := startSaving(t, 1, t.TempDir(), func(*node.Config) {})
		time.Sleep(5 * time.Second)
		_, err := propose.WithRetry(old.Ctx(), old.Leader().Store(), fsmpb.NumberRegisterApp, propose.Stamp(time.Now(), "", ""),
			&fsmpb.RegisterApp{AppId: "a"})
		assert.NoError(t, err)
		var saved bytes.Buffer
		assert.NoError(t, old.Leader().Inside().WriteBackup(old.Ctx(), &saved, false))
		c := startSaving(t, 1, old.dir, func(*node.Config) {})
		c.awaitWarning(0, "this cluster is empty")
		assert.NoError(t, c.Leader().Store().RestoreSnapshot(c.Ctx(), &saved))
		cluster, err := c.client(c.Leader()).Cluster(c.Ctx())
		assert.NoError(t, err)
		assert.Equal(t, "the warning remains", strings.Contains(cluster.Nodes[0].Warning, "is empty"), false)
	})
}

func TestABackupWithAnUnknownKeyIsRefusedWithAdvice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		withKey := func(letter string) *guardedNode {
			return startGuarded(t, func(c *node.Config) { c.EncryptionKeyFile = privateFile(t, []byte(strings.Repeat(letter, 42)+"A=")) })
		}
		var saved bytes.Buffer
		assert.NoError(t, withKey("A").WriteBackup(t.Context(), &saved, false))
		err := withKey("B").clientOf(annsSecret).RestoreSnapshot(t.Context(), bytes.NewReader(saved.Bytes()))
		assert.ErrorContains(t, err, "nothing has changed. 'ha-dispatcher cluster snapshot restore --encryption-key-file")
	})
}

func TestAClusterThatHasForgottenItsDriversIsNotEmpty(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startAccepting(t, func(*node.Config) {})
		machine := node.Machine{Machine: replica.Machine{State: n.State()}}
		assert.Equal(t, "it has work at first", machine.Traits().HasUserData(), false)
		n.commit(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{})
		for d := range n.State().View().Waiting {
			n.commit(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: d.ID})
		}
		n.commit(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 1, RetainedDrivers: 0, RetryWaitMaxS: 60, DedupWindow: 65536})
		assert.Equal(t, "drivers", n.State().View().Len(), 0)
		assert.Equal(t, "it has work", machine.Traits().HasUserData(), true)
	})
}

func TestADefaultBackupHasTheFilesThatAreNeeded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSaving(t, 1, t.TempDir(), func(cfg *node.Config) { cfg.Backup.Keep, cfg.Backup.WithFiles = 1, false })
		n, path := c.Leader().Inside(), filepath.Join(t.TempDir(), "nightly")
		var notes bytes.Buffer
		files := nodeadmin.Files{Program: node.Program(), Notes: &notes}
		do := func(number fsmpb.Number, body proto.Message) string {
			r, err := propose.WithRetry(c.Ctx(), n.Store(), number, propose.Stamp(time.Now(), "", ""), body)
			assert.NoError(t, err)
			return r.DriverId
		}
		hashOf := func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
		using := func(text string) *fsmpb.SubmitDriver {
			assert.NoError(t, n.Uploads().Put(c.Ctx(), "ann", hashOf(text), 1, strings.NewReader(text)))
			return &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "job", User: "ann", Cores: 1, MemMib: 1, Files: []string{hashOf(text)}}
		}
		want := func(when string, included, unneeded, omitted int) {
			t.Helper()
			f, err := os.Open(path)
			assert.NoError(t, err)
			defer f.Close()
			found, err := files.Contents(f, "")
			assert.NoError(t, err)
			assert.Elements(t, "files "+when, []int{found.Files, found.Unneeded, found.Omitted}, []int{included, unneeded, omitted})
		}
		save := func() {
			time.Sleep(5 * time.Second)
			assert.NoError(t, files.Save(path, func(w io.Writer) error { return n.WriteBackup(c.Ctx(), w, false) }))
		}
		time.Sleep(5 * time.Second)
		do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
			Name: "s", Cron: "0 2 1 6 *", Timezone: "UTC", Overlap: schedule.OverlapAllow, Keep: 1, User: "ann", Driver: using("s"),
		}})
		first := do(fsmpb.NumberSubmitDriver, using("a"))
		second := do(fsmpb.NumberSubmitDriver, using("b"))
		using("c")
		save()
		want("at first", 3, 1, 0)
		do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: first})
		save()
		want("after a job has ended", 2, 2, 0)
		assert.Equal(t, "warnings", notes.String(), "")
		assert.Equal(t, "automatic backups, none of which is set aside", len(c.backupsOf("n1")), 1)

		before := n.State().View()
		do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: second})
		do(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s"})
		do(fsmpb.NumberSubmitDriver, using("d"))
		assert.Elements(t, "the files for a backup during which jobs have come and gone",
			slices.Sorted(maps.Keys(upload.NeededFiles(n.State().View(), before))),
			slices.Sorted(slices.Values([]string{hashOf("s"), hashOf("b"), hashOf("d")})))

		stopped := nodeadmin.Stopped{Files: files, DataDir: c.Leader().Dir}
		c.Leader().Stop()
		assert.NoError(t, stopped.Backup(path))
		want("of a stopped node", 1, 4, 0)
		assert.NoError(t, os.Truncate(filepath.Join(stopped.DataDir, node.UploadsDir, hashOf("a")), 8))
		stopped.WithFiles = true
		assert.NoError(t, stopped.Backup(path))
		want("of a stopped node with a damaged copy", 4, 0, 1)
		assert.Contains(t, notes.String(), "lacks 1 of 5 uploaded files")
	})
}
