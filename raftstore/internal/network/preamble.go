package network

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// After the TLS handshake, if any, the caller sends a preamble:
//
//	kind          1 byte
//	version       1 byte
//	caller        the caller's node ID
//	target        the ID of the node that the caller expects
//	cluster       the caller's cluster ID
//	log position  term and index, 8 bytes each, big-endian
//
// Each ID is preceded by its length in one byte, and may be empty. An empty target accepts any node.
// response.go describes what the other node sends back.

// Caller is what a connection's preamble says about its caller.
type Caller struct {
	Kind    byte
	ID      string
	Cluster string          // "" if it has none
	Log     format.Position // up to where it knows that it has been a member
}

// readPreamble performs the accepting side of the handshake. It returns the connection to use from then on, its kind,
// and the caller's ID, or an error if the caller is rejected.
func (m *Mux) readPreamble(conn net.Conn) (net.Conn, byte, string, error) {
	raw := conn
	if m.TLS != nil {
		tc := tls.Server(conn, m.TLS.serverConfig())
		if err := tc.Handshake(); err != nil {
			return nil, 0, "", fmt.Errorf("TLS: %w", err)
		}
		// This handshake was only an exchange of certificates. The caller may have been verified against CAs that are
		// not in use yet, so it must not get any further.
		if tc.ConnectionState().ServerName == nextCertificateName {
			return nil, 0, "", io.EOF
		}
		conn = tc
	}
	var head [2]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, 0, "", err
	}
	kind, version := head[0], head[1]
	if m.serve[kind] == nil || version < ProtocolVersion || version > maxProtocolVersion {
		return nil, 0, "", fmt.Errorf("not a raftstore peer, or one that runs release 0.1.0 and must be upgraded (first bytes % x)", head)
	}
	from, err := readID(conn)
	if err != nil {
		return nil, 0, "", err
	}
	target, err := readID(conn)
	if err != nil {
		return nil, 0, "", err
	}
	// Record the caller before it is authorized, so that Disconnect finds this connection if the caller is removed
	// right afterward.
	m.setCaller(raw, Connection{Kind: kind, From: from})
	c := Caller{Kind: kind, ID: from}
	if c.Cluster, err = readID(conn); err != nil {
		return nil, 0, "", err
	}
	if err := binary.Read(conn, binary.BigEndian, &c.Log); err != nil {
		return nil, 0, "", err
	}
	err = m.checkCaller(conn, c, target)
	return conn, c.Kind, c.ID, errors.Join(err, writeResponse(conn, err))
}

// checkCaller returns nil if the caller may connect. It must have reached the node that it expects and, with TLS, have
// a certificate for the ID that it claims. Except for KindRecoveries, it must also not belong to another cluster, and
// pass Handlers.Authorize.
func (m *Mux) checkCaller(conn net.Conn, c Caller, target string) error {
	if target != "" && target != m.id {
		return fmt.Errorf("%w: %q dialled %q, but this is %q", errs.ErrWrongNode, c.ID, target, m.id)
	}
	if tc, ok := conn.(*tls.Conn); ok && !certs.NamesNode(tc.ConnectionState().PeerCertificates[0], c.ID) {
		return fmt.Errorf("%w: certificate does not name node %q", errs.ErrUntrusted, c.ID)
	}
	if c.Kind == KindRecoveries {
		return nil
	}
	localCluster, _ := m.handlers.Self()
	foreign := c.Cluster != "" && c.Cluster != localCluster
	if foreign && target != "" && m.handlers.OnForeignCall != nil {
		m.handlers.OnForeignCall(c)
	}
	if foreign && localCluster != "" {
		return fmt.Errorf("%w: %s belongs to cluster %s, and %s to %s", errs.ErrWrongCluster, m.id, localCluster, c.ID, c.Cluster)
	}
	return m.handlers.Authorize(c)
}

// sendPreamble performs the dialing side of the handshake, and returns the connection to use from then on. If the other
// node rejects this one as removed or as part of another cluster, it also tells the handlers.
func (m *Mux) sendPreamble(ctx context.Context, conn net.Conn, kind byte, target string) (net.Conn, error) {
	deadline := time.Now().Add(HandshakeTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	conn.SetDeadline(deadline)
	if m.TLS != nil {
		tc := tls.Client(conn, m.TLS.clientConfig(target))
		if err := tc.HandshakeContext(ctx); err != nil {
			return nil, fmt.Errorf("TLS with %q: %w", target, err)
		}
		conn = tc
	}
	preamble := append([]byte{kind, ProtocolVersion, byte(len(m.id))}, m.id...)
	preamble = append(append(preamble, byte(len(target))), target...)
	cluster, logEnd := m.handlers.Self()
	preamble = append(append(preamble, byte(len(cluster))), cluster...)
	preamble = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(preamble, logEnd.Term), logEnd.Index)
	if _, err := conn.Write(preamble); err != nil {
		return nil, err
	}
	if err := readResponse(conn, m.id); err != nil {
		if errors.Is(err, errs.ErrRemoved) {
			m.handlers.OnRemoved()
		}
		if errors.Is(err, errs.ErrWrongCluster) && kind == KindLiveness && m.handlers.OnForeignResponse != nil {
			m.handlers.OnForeignResponse(target)
		}
		return nil, err
	}
	return conn, conn.SetDeadline(time.Time{})
}

// readID reads a node ID or a cluster ID, which is preceded by its length and may be empty.
func readID(r io.Reader) (string, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return "", err
	}
	if n[0] > maxIDLen {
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
