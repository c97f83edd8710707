package liveness

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Hello is a node's description of itself, sent when a liveness connection opens.
type Hello struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	Version     uint32 `json:"version"`
	Profile     Timers `json:"profile"`
	Applied     uint64 `json:"applied"`
	Encrypts    bool   `json:"encrypts,omitempty"` // it has encryption keys; since release 0.7.0

	// Sent since protocol 2.
	Protocol        byte            `json:"protocol,omitempty"`
	Cluster         string          `json:"cluster,omitempty"`
	LostData        bool            `json:"forgot,omitempty"`   // it is not admitted; see membership/admission.go
	Empty           bool            `json:"empty,omitempty"`    // it has never had any data
	Bootstrapper    string          `json:"founder,omitempty"`  // the first node in its Config.Peers
	CallerLog       format.Position `json:"remembers,omitzero"` // the latest known log position of the calling node
	Members         []string        `json:"members,omitempty"`
	IsLeader        bool            `json:"leads,omitempty"`
	ClockMs         int64           `json:"clock,omitempty"`    // Unix time
	LogTimeMs       int64           `json:"logTime,omitempty"`  // of a Replicated; the log lacks the time since its latest command
	Features        []string        `json:"features,omitempty"` // of a Replicated; see typed.Feature
	EmbeddedVersion uint32          `json:"embedded,omitempty"` // the command set of its embedded machine
	KindHashes      []byte          `json:"kinds,omitempty"`    // of its commands; see typed.HasKind
	AcceptsBatches  bool            `json:"batches,omitempty"`  // it accepts ProposeBatch; since release 0.6.0
	Replaying       bool            `json:"behind,omitempty"`   // it has yet to receive the log up to its admission; since release 0.6.0

	HasRecoveries bool `json:"recoveries,omitempty"` // it knows of some; since release 0.7.0

	Formats DataFormats `json:"formats,omitzero"` // of a Replicated; since release 0.7.0
}

// DataFormats is what a node says about data formats. It is zero if the node knows only format 1.
type DataFormats struct {
	MaxSupported uint32 `json:"k,omitempty"` // the highest that it can read
	Configured   uint32 `json:"w,omitempty"` // its Config.DataFormat
	Active       uint32 `json:"u,omitempty"` // its cluster's, as far as it knows
}

const maxHello = 4096

// RenewHello makes the other nodes reconnect, and thereby get this node's current hello and certificate.
func (m *Monitor) RenewHello() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expireHello()
	m.helloValid, m.expireHello = context.WithCancel(context.Background())
}

// Serve sends hello and then echoes every byte.
func (m *Monitor) Serve(conn net.Conn, from string) {
	m.mu.Lock()
	valid := m.helloValid
	m.mu.Unlock()
	b, err := json.Marshal(m.cfg.Hello(from))
	if err != nil {
		return
	}
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...)); err != nil {
		return
	}
	defer context.AfterFunc(valid, func() { conn.Close() })()
	var echo [1]byte
	for {
		m.recordIncoming(from)
		if _, err := io.ReadFull(conn, echo[:]); err != nil {
			return
		}
		if _, err := conn.Write(echo[:]); err != nil {
			return
		}
	}
}

// connect opens a liveness connection.
func (m *Monitor) connect(ctx context.Context, p raftnode.Peer) (net.Conn, Hello, error) {
	var h Hello
	conn, err := m.mux.Dial(ctx, network.KindLiveness, p.Addr, p.ID)
	if err != nil {
		return nil, h, err
	}
	deadline := time.Now().Add(network.HandshakeTimeout)
	if d, ok := ctx.Deadline(); ok {
		deadline = d
	}
	conn.SetReadDeadline(deadline)
	defer context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Now()) })()
	var n [2]byte
	if _, err = io.ReadFull(conn, n[:]); err == nil {
		b := make([]byte, binary.BigEndian.Uint16(n[:]))
		if len(b) > maxHello {
			err = errors.New("the peer's handshake message is too long")
		} else if _, err = io.ReadFull(conn, b); err == nil {
			err = json.Unmarshal(b, &h)
		}
	}
	if err == nil && p.ID != "" && h.ID != p.ID {
		err = fmt.Errorf("%w: %s answers at %s, expected %s", errs.ErrWrongNode, h.ID, p.Addr, p.ID)
	}
	if err != nil {
		conn.Close()
		return nil, h, err
	}
	conn.SetReadDeadline(time.Time{})
	m.cfg.OnHello(h)
	return conn, h, nil
}

// Probe asks a node for its current hello, on a new connection.
func (m *Monitor) Probe(ctx context.Context, p raftnode.Peer) (Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	conn, h, err := m.connect(ctx, p)
	if err == nil {
		conn.Close()
	}
	return h, err
}

// ProbeAll queries the other members concurrently and yields each hello with its node id. Nodes that don't
// respond before ctx is done are skipped.
func (m *Monitor) ProbeAll(ctx context.Context, members []raft.Server) iter.Seq2[string, Hello] {
	return func(yield func(string, Hello) bool) {
		answers := make(chan *Hello, len(members))
		asked := 0
		for _, srv := range members {
			if string(srv.ID) == m.node.ID {
				continue
			}
			asked++
			m.node.Background.Go(func() {
				h, err := m.Probe(ctx, raftnode.PeerOf(srv))
				if err != nil {
					answers <- nil
					return
				}
				answers <- &h
			})
		}
		for range asked {
			if h := <-answers; h != nil && !yield(h.ID, *h) {
				return
			}
		}
	}
}
