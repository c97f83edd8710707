package clustertest

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// count is the cheapest possible machine, so that only the log is measured.
type count struct{ n atomic.Uint64 }

func (c *count) Apply(raftstore.Entry) []byte { c.n.Add(1); return nil }

func (c *count) Snapshot() (raftstore.Snapshot, error) { return listSnapshot(nil), nil }

func (c *count) Restore(io.Reader) error { return nil }

func benchOptions(keyFile string) storetest.Options {
	return storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) {
		cfg.Profile = raftstore.WAN // a busy machine must not trigger elections
		cfg.Transport = nil         // the default; the network with faults costs time
		cfg.Hooks = raftstore.Hooks{}
		cfg.EncryptionKeyFile = keyFile
	}}
}

func storeCluster(b *testing.B, keyFile string) (leader, follower *raftstore.Store) {
	b.Helper()
	c := storetest.New(b, func() *count { return &count{} }, benchOptions(keyFile))
	l := c.Leader()
	return l.Store(), c.Others(l)[0].Store()
}

// measure runs the clients in rounds of half a second. ns/op would be meaningless here.
func measure(b *testing.B, clients int, one func([]byte) error) {
	n := 0.
	for b.Loop() {
		n += round(b, clients, one)
	}
	b.ReportMetric(n/b.Elapsed().Seconds(), "calls/s")
	b.ReportMetric(0, "ns/op")
}

// round returns the number of calls.
func round(b *testing.B, clients int, one func([]byte) error) float64 {
	cmd := make([]byte, 512)
	var n atomic.Int64
	began := time.Now()
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for time.Since(began) < 500*time.Millisecond {
				if err := one(cmd); err != nil {
					b.Error(err)
					return
				}
				n.Add(1)
			}
		})
	}
	wg.Wait()
	return float64(n.Load())
}

// BenchmarkEncryption proposes to two clusters by turns, so that both have the same machine. It reports
// the throughput of the encrypted one as a part of the other's.
func BenchmarkEncryption(b *testing.B) {
	file := filepath.Join(b.TempDir(), "keys")
	if err := os.WriteFile(file, []byte(newKey()), 0o600); err != nil {
		b.Fatal(err)
	}
	plain, _ := storeCluster(b, "")
	encrypted, _ := storeCluster(b, file)
	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			var n [2]float64
			for b.Loop() {
				for i, s := range []*raftstore.Store{plain, encrypted} {
					n[i] += round(b, clients, func(cmd []byte) error { _, err := s.Propose(b.Context(), cmd); return err })
				}
			}
			b.ReportMetric(n[1]/n[0], "encrypted/plain")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkPropose proposes 512-byte commands to three nodes in this process,
// over loopback TCP.
func BenchmarkPropose(b *testing.B) {
	leader, follower := storeCluster(b, "")
	for name, s := range map[string]*raftstore.Store{"leader": leader, "follower": follower} {
		for _, clients := range []int{1, 64, 512} {
			b.Run(fmt.Sprintf("%s/clients=%d", name, clients), func(b *testing.B) {
				measure(b, clients, func(cmd []byte) error { _, err := s.Propose(b.Context(), cmd); return err })
			})
		}
	}
}

// BenchmarkLinearize measures reads, which share rounds.
func BenchmarkLinearize(b *testing.B) {
	leader, follower := storeCluster(b, "")
	for name, s := range map[string]*raftstore.Store{"leader": leader, "follower": follower} {
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/clients=%d", name, clients), func(b *testing.B) {
				measure(b, clients, func([]byte) error { _, err := s.Linearize(b.Context()); return err })
			})
		}
	}
}

// BenchmarkDo compares Do with Propose of as many bytes, by turns on two clusters.
func BenchmarkDo(b *testing.B) {
	type submit struct {
		Name, Payload string
		Labels        map[string]string
		Due           time.Time
	}
	command := submit{"nightly", strings.Repeat("x", 300), map[string]string{"team": "data"}, time.Now()}
	bare, _ := storeCluster(b, "")
	typed := storetest.Replicate(b, func(n *int, _ submit) (int, error) { *n++; return *n, nil }, benchOptions("")).Leader().Inside()
	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			var done, proposed float64
			for b.Loop() {
				done += round(b, clients, func([]byte) error { _, err := typed.Do(b.Context(), command); return err })
				proposed += round(b, clients, func(cmd []byte) error { _, err := bare.Propose(b.Context(), cmd); return err })
			}
			b.ReportMetric(2*done/b.Elapsed().Seconds(), "Do/s")
			b.ReportMetric(2*proposed/b.Elapsed().Seconds(), "Propose/s")
			b.ReportMetric(0, "ns/op")
		})
	}
}
