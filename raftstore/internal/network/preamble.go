package network

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Caller is what a connection's preamble says about its caller.
type Caller struct {
	Kind     byte
	Protocol byte
	ID       string
	Cluster  string // "" if it has none, or speaks version 1
	Log      format.Position
}

// readPreamble does the TLS handshake and reads the preamble: kind, protocol version,
// the caller's id, the id it expects here ("" = any) and, since version 2, the
// caller's cluster and how far its log reaches. The answer is a zero byte, or the
// length and text of a refusal; in version 1, the connection of a refused caller
// is just closed.
func (m *Mux) readPreamble(conn net.Conn) (net.Conn, byte, string, error) {
	raw := conn
	if m.TLS != nil {
		tc := tls.Server(conn, m.TLS.server())
		if err := tc.Handshake(); err != nil {
			return nil, 0, "", fmt.Errorf("TLS: %w", err)
		}
		if tc.ConnectionState().ServerName == nextCertificateName { // it was checked against CAs that are not in use yet
			return nil, 0, "", io.EOF
		}
		conn = tc
	}
	var head [2]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, 0, "", err
	}
	if m.serve[head[0]] == nil || head[1] < 1 || head[1] > format2Protocol {
		return nil, 0, "", fmt.Errorf("not a raftstore peer, or another protocol version (first bytes % x)", head)
	}
	from, err := readShort(conn)
	if err != nil {
		return nil, 0, "", err
	}
	target, err := readShort(conn)
	if err != nil {
		return nil, 0, "", err
	}
	m.setCaller(raw, head[0], from) // before the check, so that a node removed after it is disconnected
	c := Caller{Kind: head[0], Protocol: head[1], ID: from}
	if c.Protocol > 1 {
		if c.Cluster, err = readShort(conn); err != nil {
			return nil, 0, "", err
		}
		if err := binary.Read(conn, binary.BigEndian, &c.Log); err != nil {
			return nil, 0, "", err
		}
	}
	err = m.check(conn, c, target)
	if c.Protocol > 1 {
		err = errors.Join(err, answer(conn, err))
	}
	return conn, c.Kind, c.ID, err
}

func (m *Mux) check(conn net.Conn, c Caller, target string) error {
	if target != "" && target != m.id {
		return fmt.Errorf("%w: %q dialled %q, but this is %q", errs.ErrWrongNode, c.ID, target, m.id)
	}
	if tc, ok := conn.(*tls.Conn); ok && !names(tc.ConnectionState().PeerCertificates[0], c.ID) {
		return fmt.Errorf("%w: certificate does not name node %q", errs.ErrUntrusted, c.ID)
	}
	if c.Kind == KindRecoveries {
		return nil
	}
	own, _ := m.handlers.Self()
	foreign := c.Cluster != "" && c.Cluster != own
	if foreign && target != "" && m.handlers.OnForeignCall != nil {
		m.handlers.OnForeignCall(c)
	}
	if foreign && own != "" {
		return fmt.Errorf("%w: %s belongs to cluster %s, and %s to %s", errs.ErrWrongCluster, m.id, own, c.ID, c.Cluster)
	}
	return m.handlers.Authorize(c)
}

// answer tells the caller whether it may connect.
func answer(conn net.Conn, refusal error) error {
	text := ""
	if refusal != nil {
		text = refusal.Error()
		text = text[:min(len(text), 255)]
	}
	_, err := conn.Write(append([]byte{byte(len(text))}, text...))
	return err
}

func (m *Mux) sendPreamble(ctx context.Context, conn net.Conn, version, kind byte, target string) (net.Conn, error) {
	deadline := time.Now().Add(HandshakeTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	conn.SetDeadline(deadline)
	if m.TLS != nil {
		tc := tls.Client(conn, m.TLS.client(target))
		if err := tc.HandshakeContext(ctx); err != nil {
			return nil, fmt.Errorf("TLS with %q: %w", target, err)
		}
		conn = tc
	}
	pre := append([]byte{kind, version, byte(len(m.id))}, m.id...)
	pre = append(append(pre, byte(len(target))), target...)
	if version > 1 {
		cluster, log := m.handlers.Self()
		pre = append(append(pre, byte(len(cluster))), cluster...)
		pre = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(pre, log.Term), log.Index)
	}
	if _, err := conn.Write(pre); err != nil {
		return nil, err
	}
	if version > 1 {
		if err := readAnswer(conn, m.id); err != nil {
			if errors.Is(err, errs.ErrRemoved) {
				m.handlers.OnRemoved()
			}
			if errors.Is(err, errs.ErrWrongCluster) && kind == KindLiveness && m.handlers.OnForeignResponse != nil {
				m.handlers.OnForeignResponse(target)
			}
			return nil, err
		}
	}
	return conn, conn.SetDeadline(time.Time{})
}

// readAnswer returns the refusal that the node with this id has received, if any.
func readAnswer(conn io.Reader, id string) error {
	var n [1]byte
	if _, err := io.ReadFull(conn, n[:]); err != nil {
		return fmt.Errorf("%w: %w", ErrNoResponse, err)
	}
	if n[0] == 0 {
		return nil
	}
	text := make([]byte, n[0])
	if _, err := io.ReadFull(conn, text); err != nil {
		return err
	}
	for _, known := range []error{errs.ErrWrongCluster, errs.ErrWrongNode, errs.ErrUntrusted, errs.ErrRemoved} {
		if why, ok := strings.CutPrefix(string(text), known.Error()+": "); ok {
			if errors.Is(known, errs.ErrRemoved) && !strings.HasPrefix(why, id+" ") {
				break // the other node reports its own removal
			}
			return fmt.Errorf("%w: %w: %s", errs.ErrRefused, known, why)
		}
	}
	return fmt.Errorf("%w: %s", errs.ErrRefused, text)
}

func readShort(r io.Reader) (string, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return "", err
	}
	if n[0] > 63 { // ValidID refuses it too
		return "", errors.New("node id too long in preamble")
	}
	b := make([]byte, n[0])
	if _, err := io.ReadFull(r, b); err != nil {
		return "", err
	}
	if n[0] > 0 && !ValidID(string(b)) {
		return "", errors.New("invalid node id in preamble")
	}
	return string(b), nil
}

// ValidID reports whether id can name a node.
func ValidID(id string) bool {
	if len(id) == 0 || len(id) > 63 {
		return false
	}
	for _, r := range id {
		ok := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '_' || r == '-'
		if !ok {
			return false
		}
	}
	return true
}
