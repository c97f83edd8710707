package upload

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// cluster has three stores without maintenance, so that a test decides when each pass runs.
type cluster struct {
	*storetest.Cluster[*Store]
	t     *testing.T
	disks map[string]*simdisk.Disk // for the files, by node
	ahead atomic.Int64             // how far the clocks of the stores are ahead
}

var testLimits = Limits{File: 8, User: 10, Cluster: 15}

// inCluster runs a test in virtual time. Node 0 leads.
func inCluster(t *testing.T, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) }) // for the goroutines that wait for a timeout
		c := &cluster{t: t, disks: make(map[string]*simdisk.Disk)}
		c.Cluster = storetest.Start(t, c.open, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }})
		c.Nodes[0].Lead()
		c.Applied()
		test(t, c)
		synctest.Wait() // members may still be cleaning up their directories
	})
}

func (c *cluster) open(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*Store], err error) {
	state := fsm.New()
	if p.Store, err = raftstore.Open(ctx, cfg, replica.Machine{State: state}); err != nil {
		return p, err
	}
	if c.disks[cfg.NodeID] == nil {
		c.disks[cfg.NodeID] = simulatedDisk(c.t, nil)
	}
	p.Inside, err = New(Config{
		NodeID: cfg.NodeID, Dir: filepath.Join(c.disks[cfg.NodeID].Dir(), "files"), Limits: testLimits,
		Log: p.Store, State: state, Logger: cfg.Logger, Clock: c.now, LogTime: time.Now,
	})
	return p, err
}

func simulatedDisk(t *testing.T, onSync func(string)) *simdisk.Disk {
	d, err := simdisk.New(t.TempDir(), simdisk.Options{OnSync: onSync})
	assert.NoError(t, err)
	t.Cleanup(d.Close)
	return d
}

func (c *cluster) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

func (c *cluster) store(node int) *Store { return c.Nodes[node].Inside() }

func (c *cluster) put(user, contents string) error {
	return c.store(0).Put(c.Ctx(), user, hashOf(contents), int64(len(contents)), strings.NewReader(contents))
}

// lose deletes the copies of a file on some nodes.
func (c *cluster) lose(contents string, nodes ...int) {
	c.t.Helper()
	for _, n := range nodes {
		assert.NoError(c.t, os.Remove(c.store(n).disk.path(hashOf(contents))))
	}
}

// damage changes a node's copy of a file, but not its size.
func (c *cluster) damage(contents string, node int) {
	c.t.Helper()
	assert.NoError(c.t, os.WriteFile(c.store(node).disk.path(hashOf(contents)), []byte(fileMagic+strings.ToUpper(contents)), 0o600))
}

func (c *cluster) read(node int, contents string) error {
	r, _, err := c.store(node).Open(c.Ctx(), hashOf(contents))
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.ReadAll(r)
	return err
}

func hashOf(contents string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(contents))) }
