package bench_test

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// amountSize is the size of a command's amount, which its name follows.
const amountSize = 8

// bareCounters is a raft.FSM. It doesn't notice repeated commands, and takes no snapshots.
type bareCounters struct {
	mu sync.Mutex
	counters
}

func (c *bareCounters) Apply(l *raft.Log) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, _ := c.add(string(l.Data[amountSize:]), int64(binary.BigEndian.Uint64(l.Data))) // never fails
	return value
}

func (*bareCounters) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (*bareCounters) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

// withRaft starts a node of hashicorp/raft on raft-wal, tuned for throughput. Each command is a log entry.
func withRaft(at counterPlace) counterNode {
	disk, err := wal.Open(at.dir)
	must(err)
	entries, err := raft.NewLogCache(8192, disk)
	must(err)
	transport, err := raft.NewTCPTransportWithLogger(at.address, nil, 3, 10*time.Second, hclog.NewNullLogger())
	must(err)
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(at.address)
	cfg.Logger = hclog.NewNullLogger()
	cfg.BatchApplyCh = true
	cfg.MaxAppendEntries = 1024
	cfg.SnapshotThreshold = 1 << 40
	state := &bareCounters{}
	node, err := raft.NewRaft(cfg, state, entries, disk, raft.NewDiscardSnapshotStore(), transport)
	must(err)
	var members raft.Configuration
	for _, address := range at.all {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}
	must(node.BootstrapCluster(members).Error())
	return counterNode{
		leads: func() bool { return node.State() == raft.Leader },
		total: func() int64 {
			state.mu.Lock()
			defer state.mu.Unlock()
			return state.total()
		},
		senders: map[string]func(int) int{
			"Apply": func(n int) int {
				command := append(binary.BigEndian.AppendUint64(make([]byte, 0, 16), 1), counterName(n)...)
				must(node.Apply(command, 0).Error())
				return 1
			},
		},
	}
}
