package raftstore

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// Sidecar lets a service that runs beside the log share the node's port, certificate, keys and archives. The dispatcher
// uses it for uploaded files, which are too large for the log. Most programs don't need it.
//
// Get it from Store.Sidecar. It is safe for concurrent use.
type Sidecar struct{ s *Store }

// sidecarHooks holds the functions that were passed to a node's Sidecar.
type sidecarHooks struct {
	serve   atomic.Pointer[func(net.Conn)]           // see Sidecar.Handle
	warning atomic.Pointer[func() string]            // see Sidecar.Warn
	copies  atomic.Pointer[func() ([]string, error)] // see Sidecar.ListCopies
}

// Sidecar returns the node's Sidecar. A node has only one, and on a dispatcher's node, the dispatcher already uses it.
func (s *Store) Sidecar() Sidecar { return Sidecar{s} }

// Handle sets the function that serves the connections that other members open with Dial. It fails if one is already set.
// serve is called concurrently, and the connection is closed when it returns.
func (c Sidecar) Handle(serve func(net.Conn)) error {
	if !c.s.sidecar.serve.CompareAndSwap(nil, &serve) {
		return errors.New("raftstore: another service already handles the connections of this node's Sidecar")
	}
	return nil
}

// serve passes an incoming connection to the function that Handle has set. Without one, it drops the connection.
func (c Sidecar) serve(conn net.Conn, _ string) {
	if serve := c.s.sidecar.serve.Load(); serve != nil {
		(*serve)(conn)
	}
}

// Dial connects to the Sidecar of the member with this ID and Raft address, with the same authentication as the log.
func (c Sidecar) Dial(ctx context.Context, id, addr string) (net.Conn, error) {
	return c.s.mux.Dial(ctx, network.KindSidecar, addr, id)
}

// Incarnation returns a text that changes whenever a member restarts, or "" if this node has not heard from it.
func (c Sidecar) Incarnation(id string) string {
	known, _ := c.s.liveness.Member(id)
	return known.Hello.Incarnation
}

// Certificate returns the certificate that the Raft port currently presents, or nil without Config.TLS.
func (c Sidecar) Certificate() *tls.Certificate {
	if c.s.mux.TLS == nil {
		return nil
	}
	return c.s.mux.TLS.KeyPair()
}

// RequireHost is for another port that presents Certificate, under the name that host returns. Unless that is "", the
// node refuses a new certificate that drops this name and all its alternatives. Without Config.TLS, it does nothing.
func (c Sidecar) RequireHost(host func() string) {
	if c.s.mux.TLS != nil {
		c.s.mux.TLS.RequireHost(host)
	}
}

// Encrypt returns a writer that encrypts with the node's first key, or passes the data on if the node has no keys.
// Its Close ends the stream, but doesn't close w.
func (c Sidecar) Encrypt(w io.Writer) (io.WriteCloser, error) {
	return c.s.storage.Dir.Keys.Writer(w)
}

// Decrypt opens a file that was written through Encrypt, or an archive. current is false if Encrypt would now use
// another key. The error is a *KeyError if the node lacks the file's key.
func (c Sidecar) Decrypt(path string) (_ io.ReadCloser, current bool, err error) {
	defer exportError(&err)
	f, err := c.s.storage.Dir.Keys.Open(path)
	if err != nil {
		return nil, false, err
	}
	return f, f.KeyIsCurrent, nil
}

// Encrypts reports whether a member, which may be this node, is known to have encryption keys.
func (c Sidecar) Encrypts(id string) bool {
	if id == c.s.cfg.NodeID {
		return !c.s.storage.Dir.Keys.Empty()
	}
	known, _ := c.s.liveness.Member(id)
	return known.Hello.Encrypts
}

// StateIsEmpty reports whether the node is a Replicated whose state is known to hold no data.
func (c Sidecar) StateIsEmpty() bool { return c.stateIsEmpty(context.Background()) }

// stateIsEmpty is StateIsEmpty with a context.
func (c Sidecar) stateIsEmpty(ctx context.Context) bool {
	return c.s.applier.machine.IsEmpty(ctx)
}

// Warn sets a function whose result, unless it is empty, is added to this node's Member.Warning. It must not block.
func (c Sidecar) Warn(warning func() string) { c.s.sidecar.warning.Store(&warning) }

// ListCopies sets a function that returns the paths of this node's backups, for Purged.Copies.
func (c Sidecar) ListCopies(list func() ([]string, error)) { c.s.sidecar.copies.Store(&list) }

// SaveSnapshot is Store.SaveSnapshot with a trailer, which may be nil.
func (c Sidecar) SaveSnapshot(ctx context.Context, w io.Writer, trailer TrailerWriter) error {
	return c.SaveDescribed(ctx, w, func(fetched []byte) (ArchiveContents, TrailerWriter, error) {
		return ArchiveContents{Empty: fetched == nil && trailer == nil && c.stateIsEmpty(ctx)}, trailer, nil
	})
}

// ArchiveDescriber returns an archive's ArchiveMeta.Contents, and its trailer or nil. fetched is the same as for a TrailerWriter.
type ArchiveDescriber func(fetched []byte) (ArchiveContents, TrailerWriter, error)

// SaveDescribed is SaveSnapshot for a program that says what its archives contain.
func (c Sidecar) SaveDescribed(ctx context.Context, w io.Writer, describe ArchiveDescriber) error {
	return c.s.archiver.saveSnapshot(ctx, w, describe)
}

// RestoreSnapshot is Store.RestoreSnapshot with a trailer, which may be nil. If that fails, nothing is restored.
func (c Sidecar) RestoreSnapshot(ctx context.Context, r io.Reader, trailer TrailerReader) error {
	return c.s.restorer.restoreSnapshot(ctx, r, trailer, false)
}

// RestoreAllowingUnpaused is Store.RestoreAllowingUnpaused with a trailer, as for RestoreSnapshot.
func (c Sidecar) RestoreAllowingUnpaused(ctx context.Context, r io.Reader, trailer TrailerReader) error {
	return c.s.restorer.restoreSnapshot(ctx, r, trailer, true)
}

// CannotWrite reports whether this node's disk keeps it from following the log. SaveSnapshot then saves the leader's state.
func (c Sidecar) CannotWrite() bool { return c.s.storage.Problem() != "" }

// SnapshotFailure returns why the latest SaveSnapshot could not write a snapshot to the data directory, or nil.
// SaveSnapshot may have succeeded all the same, with the state in memory.
func (c Sidecar) SnapshotFailure() error {
	if err := c.s.archiver.snapshotFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// TrailerWriter appends a Sidecar's data to an archive. The trailer is encrypted with the archive, but the archive's
// checksum doesn't cover it. Readers that don't ask for it ignore it.
//
// If this node is behind, the archive has another member's state, and fetched is that state as the Machine wrote it.
// Otherwise, fetched is nil.
type TrailerWriter func(w io.Writer, fetched []byte) error

// TrailerReader reads what a TrailerWriter has written, once the rest of the archive has been verified. r is empty if the
// archive has no trailer.
type TrailerReader func(r io.Reader) error
