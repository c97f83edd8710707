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

	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file is the protocol between members. A connection carries one request and its reply, each as JSON after a
// big-endian 32-bit length. The contents of a file follow as plain bytes, without framing, because the request has
// their size. A node reaches its own disk through the same protocol, over a pipe.

// The operations of a request.
const (
	opList    = "list"    // the reply lists the member's files
	opGet     = "get"     // the contents follow the reply
	opPut     = "put"     // after the reply, the caller sends the contents, and gets a second reply once they are durable
	opRestore = "restore" // like opPut, but a member without space for another copy verifies the one that it has
)

const (
	// maxMessageSize limits what is read of one request or reply, in bytes.
	maxMessageSize = 16 << 20
	// callTimeout limits the dial, and the wait for the first reply.
	callTimeout = 3 * time.Second
	// stallTimeout limits the wait for a member that makes no progress during a transfer.
	stallTimeout = 20 * time.Second
	// relayTimeout is the timeout of the serving side. It is longer, because the caller may itself be waiting for a
	// client.
	relayTimeout = 2 * time.Minute
)

// request is the first message on a connection. SHA256 and Size identify the file, except for opList.
type request struct {
	Op     string        `json:"op"`               // one of the op constants
	SHA256 string        `json:"sha256,omitempty"` // in hexadecimal
	Size   int64         `json:"size,omitempty"`   // in bytes
	Hold   time.Duration `json:"hold,omitempty"`   // how long the file may have to wait for its record
}

// reply is the response to a request. NoRoom and Mismatch accompany Error, so that the caller can restore ErrNoSpace
// and ErrMismatch.
type reply struct {
	Error    string `json:"error,omitempty"`    // empty on success
	NoRoom   bool   `json:"noRoom,omitempty"`   // the member lacks disk space
	Mismatch bool   `json:"mismatch,omitempty"` // the contents do not have the request's hash

	// For opList.
	Files   []string `json:"files,omitempty"`   // the hashes of the member's readable files, sorted
	Room    int64    `json:"room,omitempty"`    // free disk space in bytes; see disk.freeSpace
	Warning string   `json:"warning,omitempty"` // see Store.ownWarning
}

// peer is a connection to a member. The timeout applies to each read and write separately, so a transfer may take any
// time as long as it makes progress.
type peer struct {
	conn    net.Conn
	timeout time.Duration
	detach  func() bool // stops the caller's context from closing conn; nil on the serving side
}

// Read implements io.Reader. It fails if nothing arrives within p.timeout.
func (p *peer) Read(b []byte) (int, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(p.timeout)) // fails only if Read does
	return p.conn.Read(b)
}

// Write implements io.Writer. It fails unless b is written within p.timeout.
func (p *peer) Write(b []byte) (int, error) {
	_ = p.conn.SetWriteDeadline(time.Now().Add(p.timeout)) // fails only if Write does
	return p.conn.Write(b)
}

// Close closes the connection. Only the calling side may use it, because the serving side has no detach.
func (p *peer) Close() error {
	p.detach()
	return p.conn.Close()
}

// send writes one message.
func (p *peer) send(message any) error {
	b, err := json.Marshal(message)
	if err == nil {
		_, err = p.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	}
	return err
}

// receive reads one message, and decodes it into message.
func (p *peer) receive(message any) error {
	var n uint32
	if err := binary.Read(p, binary.BigEndian, &n); err != nil {
		return err
	}
	b, err := io.ReadAll(io.LimitReader(p, int64(min(n, maxMessageSize))))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, message)
}

// sendOutcome sends a reply that reports err, which may be nil. It returns err, joined with the error of the
// connection.
func (p *peer) sendOutcome(err error) error {
	r := reply{NoRoom: errors.Is(err, ErrNoSpace), Mismatch: errors.Is(err, ErrMismatch)}
	if err != nil {
		r.Error = err.Error()
	}
	return errors.Join(err, p.send(r))
}

// awaitReply reads a reply, and converts the failure that it reports to an error.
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

// call sends a request to the member m, which may be this node, and reads the first reply. On success, the caller must
// close p, which is also closed when ctx is done.
func (s *Store) call(ctx context.Context, m raftstore.Member, req request) (p *peer, r reply, err error) {
	conn, err := s.dial(ctx, m)
	if err != nil {
		return nil, r, err
	}
	p = &peer{conn, callTimeout, context.AfterFunc(ctx, func() { conn.Close() })}
	if err = p.send(req); err == nil {
		r, err = p.awaitReply()
	}
	if err != nil {
		p.Close()
		return nil, r, err
	}
	p.timeout = stallTimeout
	return p, r, nil
}

// dial connects to the member m. It fails at once if m has been silent for a while, so that a node that is down does
// not cost a timeout for every file.
func (s *Store) dial(ctx context.Context, m raftstore.Member) (net.Conn, error) {
	if m.ID == s.cfg.NodeID {
		client, server := net.Pipe()
		go s.serve(server)
		return client, nil
	}
	if !m.Healthy && !m.LastContact.IsZero() && time.Since(m.LastContact) > 2*callTimeout {
		return nil, errors.New("it does not respond")
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.sidecar.Dial(ctx, m.ID, m.Addr)
}

// serve handles the one request on conn, and closes it. It is called concurrently. The hash in a request becomes a file
// name, so it is validated first.
func (s *Store) serve(conn net.Conn) {
	defer conn.Close()
	p := &peer{conn: conn, timeout: relayTimeout}
	var req request
	err := p.receive(&req)
	switch namesValidFile := uploadref.ValidSHA256(req.SHA256) && req.Size >= 0; {
	case err != nil:
	case req.Op == opList:
		err = s.serveList(p)
	case req.Op == opGet && namesValidFile:
		err = s.serveGet(p, req)
	case (req.Op == opPut || req.Op == opRestore) && namesValidFile:
		err = s.servePut(p, req)
	default:
		err = p.sendOutcome(fmt.Errorf("invalid request %q", req.Op))
	}
	if err != nil {
		s.cfg.Logger.Debug("a member's request for uploaded files failed", "op", req.Op, "sha256", req.SHA256, "error", err)
	}
}

// serveList replies with the readable files on this node, its free space and its warning.
func (s *Store) serveList(p *peer) error {
	files, listErr := s.disk.list()
	free, err := s.disk.freeSpace()
	if err := errors.Join(listErr, err); err != nil {
		return p.sendOutcome(err)
	}
	return p.send(reply{Files: slices.DeleteFunc(files, s.disk.isUnreadable), Room: free, Warning: s.ownWarning()})
}

// serveGet sends this node's copy of a file. If the copy turns out to be damaged, the stream ends early.
func (s *Store) serveGet(p *peer, req request) error {
	if s.disk.isUnreadable(req.SHA256) {
		return p.sendOutcome(errors.New("it cannot read its copy"))
	}
	r, err := s.disk.open(req.SHA256, req.Size)
	if err != nil {
		return p.sendOutcome(err)
	}
	defer r.Close()
	if err = p.sendOutcome(nil); err == nil {
		_, err = io.Copy(p, r)
	}
	return err
}

// servePut reserves space, accepts the request, and stores the contents that follow. Its second reply reports whether
// they are durable.
func (s *Store) servePut(p *peer, req request) error {
	in, err := s.disk.reserve(req.SHA256, req.Size)
	if errors.Is(err, ErrNoSpace) && req.Op == opRestore && s.disk.has(req.SHA256) {
		return s.keepCopy(p, req)
	}
	if err != nil {
		return p.sendOutcome(err)
	}
	defer in.release()
	if err := p.sendOutcome(nil); err != nil {
		return err
	}
	return p.sendOutcome(in.store(p, req.Hold))
}

// keepCopy serves an opRestore for a file that this node already has, but has no space to write again. It discards the
// contents that it receives, and verifies and retains its own copy instead.
func (s *Store) keepCopy(p *peer, req request) error {
	s.disk.retain(req.Hold, req.SHA256)
	if err := p.sendOutcome(nil); err != nil {
		return err
	}
	// Verify the received contents first, because a wrong req.Size would make this node's copy look damaged, and delete
	// it.
	if _, err := io.Copy(io.Discard, newVerifier(p, req.SHA256, req.Size)); err != nil {
		return p.sendOutcome(err)
	}
	return p.sendOutcome(s.disk.verify(context.Background(), req.SHA256, req.Size))
}
