package raftstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hello is a node's description of itself, sent when a liveness connection opens.
type hello struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	Version     uint32 `json:"version"`
	Profile     timers `json:"profile"`
	Applied     uint64 `json:"applied"`

	// Sent since protocol 2.
	Protocol  byte        `json:"protocol,omitempty"`
	Cluster   string      `json:"cluster,omitempty"`
	Forgot    bool        `json:"forgot,omitempty"`   // it is not admitted; see admission.go
	Empty     bool        `json:"empty,omitempty"`    // it has never had any data
	Founder   string      `json:"founder,omitempty"`  // the first node in its Config.Peers
	Remembers logPosition `json:"remembers,omitzero"` // the latest known log position of the calling node
	Members   []string    `json:"members,omitempty"`
	Leads     bool        `json:"leads,omitempty"`
	ClockMs   int64       `json:"clock,omitempty"`   // Unix time
	LogTimeMs int64       `json:"logTime,omitempty"` // of a Replicated; the log lacks the time since its latest command
}

const maxHello = 4096

// handshake tracks whether the last hello is still valid. When it changes, the
// connections on which it was sent are closed, so that the other nodes ask again.
type handshake struct {
	mu     sync.Mutex
	ctx    context.Context
	cancel context.CancelFunc
}

func (g *handshake) valid() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx == nil {
		g.ctx, g.cancel = context.WithCancel(context.Background())
	}
	return g.ctx
}

func (g *handshake) change() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx != nil {
		g.cancel()
		g.ctx = nil
	}
}

// renewHello makes the other nodes reconnect, and thereby get this node's current hello and certificate.
func (m *mesh) renewHello() { m.handshake.change() }

// serveLiveness sends hello and then echoes every byte.
func (m *mesh) serveLiveness(conn net.Conn, from string) {
	valid := m.handshake.valid()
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
		m.hear(from)
		if _, err := io.ReadFull(conn, echo[:]); err != nil {
			return
		}
		if _, err := conn.Write(echo[:]); err != nil {
			return
		}
	}
}

// greetMember opens a liveness connection.
func (m *mesh) greetMember(ctx context.Context, p xPeer) (net.Conn, hello, error) {
	var h hello
	conn, err := m.mux.dial(ctx, kindLiveness, p.Addr, p.ID)
	if err != nil {
		return nil, h, err
	}
	deadline := time.Now().Add(handshakeTimeout)
	if d, ok := ctx.Deadline(); ok {
		deadline = d
	}
	conn.SetReadDeadline(deadline)
	var n [2]byte
	if _, err = io.ReadFull(conn, n[:]); err == nil {
		b := make([]byte, binary.BigEndian.Uint16(n[:]))
		if len(b) > maxHello {
			err = errors.New("hello too long")
		} else if _, err = io.ReadFull(conn, b); err == nil {
			err = json.Unmarshal(b, &h)
		}
	}
	if err == nil && p.ID != "" && h.ID != p.ID {
		err = fmt.Errorf("%w: %s answers at %s, expected %s", xErrWrongNode, h.ID, p.Addr, p.ID)
	}
	if err != nil {
		conn.Close()
		return nil, h, err
	}
	conn.SetReadDeadline(time.Time{})
	m.cfg.OnHello(h)
	return conn, h, nil
}

func (m *mesh) ask(ctx context.Context, p xPeer) (hello, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, h, err := m.greetMember(ctx, p)
	if err == nil {
		conn.Close()
	}
	return h, err
}

// askAll queries the other members concurrently and yields each hello with its node id. Nodes that don't
// respond before ctx is done are skipped.
func (m *mesh) askAll(ctx context.Context, members []raft.Server) iter.Seq2[string, hello] {
	return func(yield func(string, hello) bool) {
		answers := make(chan *hello, len(members))
		asked := 0
		for _, srv := range members {
			if string(srv.ID) == m.id {
				continue
			}
			asked++
			m.bg.Go(func() {
				h, err := m.ask(ctx, peerOf(srv))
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
