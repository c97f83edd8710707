package raftstore_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// inVirtualTime runs a test with a clock that advances only while all its goroutines wait. Timeouts then take no
// time, and a busy machine causes no election. The test cannot use TCP. The clock also stands still while a goroutine
// waits for a mutex, so nothing may sleep while it holds one.
func inVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // raft's goroutines finish their backoff after a shutdown
		test(t)
	})
}

// virtualCluster is newCluster for use within inVirtualTime. Its nodes have the default timers.
func virtualCluster(t *testing.T, opts storetest.Options) *cluster {
	t.Helper()
	return storetest.New(t, func() *list { return &list{} }, lan(opts))
}

// lan gives a cluster the default timers of raftstore instead of those of storetest.
func lan(opts storetest.Options) storetest.Options { return withProfile(raftstore.LAN, opts) }

// inBothFormats is inVirtualTime for each data format. The test must give that format to its clusters.
func inBothFormats(t *testing.T, test func(t *testing.T, f dataFormat)) {
	t.Helper()
	t.Parallel()
	for _, f := range []dataFormat{1, 2} {
		t.Run(fmt.Sprint("format=", f), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) { test(t, f) })
		})
	}
}

type dataFormat uint32

func (f dataFormat) set(cfg *raftstore.Config) { cfg.DataFormat = uint32(f) }

func (f dataFormat) atVersion2(cfg *raftstore.Config) { cfg.Version, cfg.DataFormat = 2, uint32(f) }

func (f dataFormat) with(opts storetest.Options) storetest.Options { return withDefault(f.set, opts) }
