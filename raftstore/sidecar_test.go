package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestSidecarsReachEachOther(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, _ := unchecked(t, (*tallies).apply, 3, func(cfg *raftstore.Config) { cfg.Version = 2 })
		c.Leader()
		from, to := c.Nodes[0].Store().Sidecar(), c.Nodes[1]
		if err := to.Store().Sidecar().Handle(func(conn net.Conn) { io.WriteString(conn, "hello") }); err != nil {
			t.Fatal(err)
		}
		if err := to.Store().Sidecar().Handle(func(net.Conn) {}); err == nil {
			t.Error("a second handler has replaced the first")
		}
		conn, err := from.Dial(c.Ctx(), to.ID, to.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if got, err := io.ReadAll(conn); string(got) != "hello" || err != nil {
			t.Errorf("read %q, %v; want hello", got, err)
		}
		from.RequireHost(func() string { return "example.org" })
		if from.Certificate() != nil {
			t.Error("a node without TLS has a certificate")
		}
	})
}

func TestAnArchiveCarriesATrailer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, _ := unchecked(t, (*tallies).apply, 1, func(cfg *raftstore.Config) { cfg.Version = 2 })
		sidecar := c.Leader().Store().Sidecar()
		var archive, trailer bytes.Buffer
		write := func(w io.Writer, _ []byte) error {
			_, err := io.WriteString(w, "files")
			return err
		}
		read := func(r io.Reader) error {
			_, err := trailer.ReadFrom(r)
			return err
		}
		assert.ErrorIs(t, "save", sidecar.SaveSnapshot(c.Ctx(), &archive, write), nil)
		saved := func() io.Reader { return bytes.NewReader(archive.Bytes()) }

		_, err := raftstore.ReadArchive(saved(), io.Discard, "", "")
		assert.ErrorIs(t, "read without the trailer", err, nil)
		_, err = raftstore.ReadArchiveWithTrailer(saved(), io.Discard, "", "", read)
		assert.ErrorIs(t, "read", err, nil)
		c.Try("the restore", func(ctx context.Context) error { return sidecar.RestoreSnapshot(ctx, saved(), read) })
		if !bytes.HasPrefix(trailer.Bytes(), []byte("filesfiles")) {
			t.Errorf("reading and restoring found %q, want the trailer twice", &trailer)
		}
		damaged := errors.New("damaged")
		assert.ErrorIs(t, "restore", sidecar.RestoreSnapshot(c.Ctx(), saved(), func(io.Reader) error { return damaged }), damaged)
	})
}
