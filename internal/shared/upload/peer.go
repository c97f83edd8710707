package upload

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A connection between members carries one request and its reply, each as JSON after a 32-bit length.
const (
	opList    = "list"
	opGet     = "get"     // the contents follow the reply
	opPut     = "put"     // after the reply, the caller sends the contents, and gets a second reply once they are durable
	opRestore = "restore" // like opPut, but a member without room for another copy verifies the one that it has
)

const (
	maxMessage = 16 << 20
	// callTimeout limits the wait for the first reply, and stallTimeout that for a member in mid-transfer.
	callTimeout  = 3 * time.Second
	stallTimeout = 20 * time.Second
	// relayTimeout limits the wait for a member that is itself waiting for a client.
	relayTimeout = 2 * time.Minute
)

type request struct {
	Op     string        `json:"op"`
	SHA256 string        `json:"sha256,omitempty"`
	Size   int64         `json:"size,omitempty"`
	Hold   time.Duration `json:"hold,omitempty"` // how long the file may have to wait for its record
}

type reply struct {
	Error    string `json:"error,omitempty"`
	NoRoom   bool   `json:"noRoom,omitempty"`
	Mismatch bool   `json:"mismatch,omitempty"`

	// For opList.
	Files   []string `json:"files,omitempty"` // sorted
	Room    int64    `json:"room,omitempty"`
	Warning string   `json:"warning,omitempty"`
}

// peer is a connection on which every read and write has a timeout.
type peer struct {
	conn    net.Conn
	timeout time.Duration
	detach  func() bool // from the caller's context
}

func (p *peer) Read(b []byte) (int, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(p.timeout)) // fails only if Read does
	return p.conn.Read(b)
}

func (p *peer) Write(b []byte) (int, error) {
	_ = p.conn.SetWriteDeadline(time.Now().Add(p.timeout)) // fails only if Write does
	return p.conn.Write(b)
}

func (p *peer) Close() error {
	p.detach()
	return p.conn.Close()
}

func (p *peer) send(message any) error {
	b, err := json.Marshal(message)
	if err == nil {
		_, err = p.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	}
	return err
}

func (p *peer) receive(message any) error {
	var n uint32
	if err := binary.Read(p, binary.BigEndian, &n); err != nil {
		return err
	}
	b, err := io.ReadAll(io.LimitReader(p, int64(min(n, maxMessage))))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, message)
}

// answer sends an outcome, and returns it or the connection's error.
func (p *peer) answer(err error) error {
	r := reply{NoRoom: errors.Is(err, ErrNoSpace), Mismatch: errors.Is(err, ErrMismatch)}
	if err != nil {
		r.Error = err.Error()
	}
	return errors.Join(err, p.send(r))
}

func (p *peer) awaitReply() (r reply, err error) {
	switch err = p.receive(&r); {
	case r.NoRoom:
		err = ErrNoSpace
	case r.Mismatch:
		err = ErrMismatch
	case r.Error != "":
		err = errors.New(r.Error)
	}
	return r, err
}

// call sends a request to a member, which may be this node. The connection ends with ctx at the latest.
func (s *Store) call(ctx context.Context, m raftstore.Member, q request) (p *peer, r reply, err error) {
	conn, err := s.dial(ctx, m)
	if err != nil {
		return nil, r, err
	}
	p = &peer{conn, callTimeout, context.AfterFunc(ctx, func() { conn.Close() })}
	if err = p.send(q); err == nil {
		r, err = p.awaitReply()
	}
	if err != nil {
		p.Close()
		return nil, r, err
	}
	p.timeout = stallTimeout
	return p, r, nil
}

func (s *Store) dial(ctx context.Context, m raftstore.Member) (net.Conn, error) {
	if m.ID == s.cfg.NodeID {
		here, there := net.Pipe()
		go s.serve(there)
		return here, nil
	}
	if !m.Healthy && !m.LastContact.IsZero() && time.Since(m.LastContact) > 2*callTimeout { // don't wait for it with every file
		return nil, errors.New("it does not respond")
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.host.Dial(ctx, m.ID, m.Addr)
}

func (s *Store) serve(conn net.Conn) {
	defer conn.Close()
	p := &peer{conn: conn, timeout: relayTimeout}
	var q request
	err := p.receive(&q)
	switch valid := uploadref.ValidSHA256(q.SHA256) && q.Size >= 0; {
	case err != nil:
	case q.Op == opList:
		err = s.serveList(p)
	case q.Op == opGet && valid:
		err = s.serveGet(p, q)
	case (q.Op == opPut || q.Op == opRestore) && valid:
		err = s.servePut(p, q)
	default:
		err = p.answer(fmt.Errorf("invalid request %q", q.Op))
	}
	if err != nil {
		s.cfg.Logger.Debug("a member's request for uploaded files failed", "op", q.Op, "sha256", q.SHA256, "error", err)
	}
}

func (s *Store) serveList(p *peer) error {
	files, listErr := s.disk.list()
	room, err := s.disk.room()
	if err := errors.Join(listErr, err); err != nil {
		return p.answer(err)
	}
	return p.send(reply{Files: slices.DeleteFunc(files, s.disk.isUnreadable), Room: room, Warning: s.ownWarning()})
}

func (s *Store) serveGet(p *peer, q request) error {
	if s.disk.isUnreadable(q.SHA256) {
		return p.answer(errors.New("it cannot read its copy"))
	}
	r, err := s.disk.open(q.SHA256, q.Size)
	if err != nil {
		return p.answer(err)
	}
	defer r.Close()
	if err = p.answer(nil); err == nil {
		_, err = io.Copy(p, r)
	}
	return err
}

func (s *Store) servePut(p *peer, q request) error {
	in, err := s.disk.reserve(q.SHA256, q.Size)
	if errors.Is(err, ErrNoSpace) && q.Op == opRestore && s.disk.has(q.SHA256) {
		return s.keepCopy(p, q)
	}
	if err != nil {
		return p.answer(err)
	}
	defer in.release()
	if err := p.answer(nil); err != nil {
		return err
	}
	return p.answer(in.store(p, q.Hold))
}

// keepCopy is servePut without writing.
func (s *Store) keepCopy(p *peer, q request) error {
	s.disk.hold(q.Hold, q.SHA256)
	if err := p.answer(nil); err != nil {
		return err
	}
	// First, because a wrong size would make this node's copy look damaged.
	if _, err := io.Copy(io.Discard, verify(p, q.SHA256, q.Size)); err != nil {
		return p.answer(err)
	}
	return p.answer(s.disk.check(context.Background(), q.SHA256, q.Size))
}
