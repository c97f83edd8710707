package node_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// savingCluster has nodes without a Mesos, which save a backup with files every two seconds.
type savingCluster struct {
	*heldCluster
	dir string // of all backups
}

func startSaving(t *testing.T, nodes int, dir string, tune func(*node.Config)) savingCluster {
	c := &heldCluster{t: t, network: simnet.Loopback(t)}
	c.Cluster = storetest.Start(t, func(ctx context.Context, raft raftstore.Config) (storetest.Process[*node.Node], error) {
		cfg := c.config(raft)
		cfg.Backup = nodeadmin.BackupOptions{Dir: dir, Interval: 2 * time.Second, Keep: 100, WithFiles: true}
		tune(&cfg)
		n, err := node.Start(ctx, cfg)
		if err != nil {
			return storetest.Process[*node.Node]{}, err
		}
		return storetest.Process[*node.Node]{Inside: n, Store: n.Store(), Close: n.Close, Crash: n.Crash}, nil
	}, storetest.Options{Nodes: nodes, Loopback: c.network})
	c.Leader()
	return savingCluster{c, dir}
}

func (c savingCluster) backupsOf(id string) []string {
	paths, _ := filepath.Glob(filepath.Join(c.dir, "backup-*-"+id+"-*"))
	return paths
}

// wantSaving checks whether a node goes on saving backups.
func (c savingCluster) wantSaving(id, when string, want bool) {
	c.t.Helper()
	time.Sleep(time.Second) // for one that is under way
	before := len(c.backupsOf(id))
	time.Sleep(3 * time.Second)
	assert.Equal(c.t, id+" saves backups "+when, len(c.backupsOf(id)) > before, want)
}

func (c savingCluster) awaitWarning(member int, text string) {
	c.t.Helper()
	cl := c.client(c.Leader())
	c.Until("a warning with "+text, func() bool {
		time.Sleep(time.Second)
		cluster, err := cl.Cluster(c.Ctx())
		return err == nil && strings.Contains(cluster.Nodes[member].Warning, text)
	})
}

func TestNoAutomaticBackupIsInPlainTextIfAMemberMayHaveAKey(t *testing.T) {
	t.Parallel()
	keys := filepath.Join(t.TempDir(), "keys")
	assert.NoError(t, os.WriteFile(keys, []byte(strings.Repeat("A", 43)+"="), 0o600))
	synctest.Test(t, func(t *testing.T) {
		c := startSaving(t, 2, t.TempDir(), func(cfg *node.Config) {
			if cfg.ID == "n1" {
				cfg.EncryptionKeyFile = keys
			}
		})
		c.wantSaving("n1", "with its key", true)
		c.awaitWarning(1, "it has no encryption key")
		c.awaitWarning(1, "the backup would be in plain text")
		assert.Equal(t, "the number of backups in plain text", len(c.backupsOf("n2")), 0)
	})
}

func TestAFullDiskStopsNoAutomaticBackupButAWrongStateDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSaving(t, 3, t.TempDir(), func(*node.Config) {})
		c.Nodes[0].Lead()
		n := c.Nodes[2]
		c.Until("a first backup", func() bool { return len(c.backupsOf(n.ID)) > 0 })
		n.Disk.Fail(syscall.ENOSPC)
		c.Until("the node to notice its disk", n.Store().Sidecar().CannotWrite)
		time.Sleep(10 * time.Second) // an attempt may still wait 5 s to catch up, and the node then rests for as long
		c.wantSaving(n.ID, "with a full disk", true)
		n.Disk.Heal()

		var earlier bytes.Buffer
		_, err := c.Leader().Inside().State().View().WriteTo(&earlier)
		assert.NoError(t, err)
		_, err = c.Leader().Inside().Service().CreateToken(c.Ctx(), &fsm.Token{Name: "ann", Role: "submit"}, 0)
		assert.NoError(t, err)
		c.Applied()
		assert.NoError(t, n.Inside().State().Restore(&earlier))
		_, err = n.Store().Verify(c.Ctx())
		assert.NoError(t, err)
		c.wantSaving(n.ID, "of a state that differs", false)
	})
}

func TestAnAutomaticBackupIsReadBackWithItsFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disk *simdisk.Disk
		disk, err := simdisk.New(t.TempDir(), simdisk.Options{OnSync: func(path string) {
			if data, err := os.ReadFile(disk.Dir() + path); err == nil {
				os.WriteFile(disk.Dir()+path, bytes.ReplaceAll(data, []byte("hello"), []byte("jello")), 0o600)
			}
		}})
		assert.NoError(t, err)
		t.Cleanup(disk.Close)
		c := startSaving(t, 1, disk.Dir(), func(*node.Config) {})
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte("hello")))
		assert.NoError(t, c.Leader().Inside().Uploads().Put(c.Ctx(), "", hash, 5, strings.NewReader("hello")))
		c.wantSaving("n1", "to a disk that changes them", false)
		c.awaitWarning(0, "cannot be read back")
	})
}

func TestANewClusterSavesBackupsBesideAnothersOnceItIsUsed(t *testing.T) {
	t.Parallel()
	job := launch.Submission{Properties: map[string]string{"spark.app.name": "job", "spark.mesos.dispatcher.command": "true"}}
	for what, use := range map[string]func(context.Context, *node.Node) (any, error){
		"a driver": func(ctx context.Context, n *node.Node) (any, error) {
			return n.Service().Submit(ctx, job, dispatcher.Request{})
		},
		"an application": func(ctx context.Context, n *node.Node) (any, error) {
			return propose.WithRetry(ctx, n.Store(), fsmpb.NumberRegisterApp, propose.Stamp(time.Now(), "", ""), &fsmpb.RegisterApp{AppId: "a"})
		},
		"a quota": func(ctx context.Context, n *node.Node) (any, error) {
			return nil, n.Service().SetQuota(ctx, api.QuotaChange{User: "ann", Running: new(uint32(1))}, dispatcher.Request{})
		},
		"a token": func(ctx context.Context, n *node.Node) (any, error) {
			return n.Service().CreateToken(ctx, &fsm.Token{Name: "ann", Role: "submit"}, 0)
		},
		"a schedule": func(ctx context.Context, n *node.Node) (any, error) {
			return n.Service().SetSchedule(ctx, "leap", dispatcher.ScheduleTimes{Cron: "0 0 29 2 *"}, job, 0, dispatcher.Request{})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			assert.NoError(t, os.WriteFile(filepath.Join(dir, "backup-19990101T000000Z-another-n1-000001-00000000.snap"), nil, 0o600))
			c := startSaving(t, 1, dir, func(*node.Config) {})
			c.wantSaving("n1", "while it is empty", false)
			id := cmp.Or(c.Leader().Inside().State().Framework().ID, "framework")
			subscribed := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: id, Master: "master"}
			_, err := propose.WithRetry(c.Ctx(), c.Leader().Store(), fsmpb.NumberFrameworkEvent, propose.Stamp(time.Now(), "", ""), subscribed)
			assert.NoError(t, err)
			_, err = use(c.Ctx(), c.Leader().Inside())
			assert.NoError(t, err)
			c.wantSaving("n1", "with "+what, true)
		})
	}
}

func TestHealthWarnsIfBackupsComeFromMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		startSaving(t, 1, t.TempDir(), func(cfg *node.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "snapshot" {
					return syscall.ENOSPC
				}
				return write()
			}
		}).awaitWarning(0, "cannot write a snapshot")
	})
}
