package bench_test

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// A command is an amount and a name.
const (
	amountSize  = 8
	commandSize = 16
)

func bareCommand(n int) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, commandSize), 1), counterName(n)...)
}

// bareCounters is a raft.FSM. It doesn't notice repeated commands, and takes no snapshots.
type bareCounters struct {
	mu sync.Mutex
	counters
}

func (c *bareCounters) Apply(l *raft.Log) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	var value int64
	if l.Data[0] == '{' { // an amount begins with 0
		var i invoice
		must(json.Unmarshal(l.Data, &i))
		value, _ = c.bill(i) // never fails
		return value
	}
	for command := range slices.Chunk(l.Data, commandSize) {
		value, _ = c.add(string(command[amountSize:]), int64(binary.BigEndian.Uint64(command))) // never fails
	}
	return value
}

func (*bareCounters) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (*bareCounters) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

// withRaft starts a node of hashicorp/raft on raft-wal, tuned for throughput.
func withRaft(at counterPlace) counterNode {
	disk, err := wal.Open(at.dir)
	must(err)
	entries, err := raft.NewLogCache(8192, disk)
	must(err)
	transport, err := raft.NewTCPTransportWithLogger(at.address, nil, 3, 10*time.Second, hclog.NewNullLogger())
	must(err)
	cfg := stableRaftConfig()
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
	shared := shareEntries(node)
	return counterNode{
		leads: func() bool { return node.State() == raft.Leader },
		total: func() int64 {
			state.mu.Lock()
			defer state.mu.Unlock()
			return state.total()
		},
		senders: map[string]func(int) int{
			"Apply": func(n int) int {
				must(node.Apply(bareCommand(n), 0).Error())
				return 1
			},
			"Invoice": func(n int) int {
				must(node.Apply(bareInvoice(n), 0).Error())
				return 1
			},
			"Share": func(n int) int {
				<-shared.add(bareCommand(n))
				return 1
			},
		},
	}
}

// sharedEntries collects commands in one log entry while the one before is being committed.
type sharedEntries struct {
	mu      sync.Mutex
	data    []byte
	applied chan struct{} // for the commands in data
	pending chan struct{} // has a value if data has commands
}

func shareEntries(node *raft.Raft) *sharedEntries {
	s := &sharedEntries{applied: make(chan struct{}), pending: make(chan struct{}, 1)}
	go func() {
		for range s.pending {
			s.mu.Lock()
			data, applied := s.data, s.applied
			s.data, s.applied = nil, make(chan struct{})
			s.mu.Unlock()
			must(node.Apply(data, 0).Error())
			close(applied)
		}
	}()
	return s
}

// add returns a channel that is closed when the command has been applied.
func (s *sharedEntries) add(command []byte) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.data == nil {
		s.pending <- struct{}{}
	}
	s.data = append(s.data, command...)
	return s.applied
}
