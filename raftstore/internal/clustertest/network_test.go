package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAClusterWorksWithMutualTLS(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	c := NewCluster(t, storetest.Options{TCP: true,
		Tune: func(cfg *raftstore.Config) { cfg.TLS = ca.Issue(filepath.Join(dir, cfg.NodeID), cfg.NodeID) }})
	for _, nd := range c.Nodes {
		nd.Propose([]byte("from " + nd.ID))
	}
	Connected(t, c)
	// Failover works with TLS too.
	c.Leader().Crash()
	c.Running()[0].Propose([]byte("after"))
	c.Same()
}

func TestANodeWithoutATrustedCertificateCannotJoin(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	var files *raftstore.TLSConfig // of the node being added
	c := NewCluster(t, storetest.Options{Nodes: 1, TCP: true, Tune: func(cfg *raftstore.Config) {
		if cfg.TLS = files; cfg.NodeID == "n1" {
			cfg.TLS = ca.Issue(filepath.Join(dir, cfg.NodeID), cfg.NodeID)
		}
	}})
	s := c.Leader().Store()
	for _, tc := range []struct {
		name  string
		files *raftstore.TLSConfig
	}{
		{"certificate of another CA", storetest.NewAuthority(t).Issue(t.TempDir(), "n2")},
		{"certificate of another node", ca.Issue(filepath.Join(dir, "n9"), "n9")},
		{"no TLS", nil},
	} {
		files = tc.files
		stranger := c.Add()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if err := s.Join(ctx, raftstore.Peer{ID: stranger.ID, Addr: stranger.Addr}, false); err == nil {
			t.Errorf("%s: joined as %s", tc.name, stranger.ID)
		}
		cancel()
		if n := len(s.Status().Members); n != 1 {
			t.Errorf("%s: %d members", tc.name, n)
		}
	}
	// Plain text on the port ends that connection and nothing else.
	conn, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
	conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	for buf := make([]byte, 512); ; {
		if _, err := conn.Read(buf); err != nil {
			break
		}
	}
	c.Nodes[0].Propose([]byte("still here"))
}

func TestCertificatesAreReloaded(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	c := NewCluster(t, storetest.Options{Nodes: 2, TCP: true,
		Tune: func(cfg *raftstore.Config) { cfg.TLS = ca.Issue(filepath.Join(dir, cfg.NodeID), cfg.NodeID) }})
	c.Leader().Propose([]byte("old"))
	// Both nodes get a new CA. Then one restarts and needs new connections.
	ca = storetest.NewAuthority(t)
	for _, nd := range c.Nodes {
		ca.Issue(filepath.Join(dir, nd.ID), nd.ID)
	}
	f := c.Others(c.Leader())[0]
	f.Crash()
	f.Start()
	f.Propose([]byte("new"))
	c.Same()
}

// An operator first installs a certificate without its key, then those of another node, and then the right ones.
func TestNewCertificatesAreLogged(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	var said testutil.LogBuffer
	c := NewCluster(t, storetest.Options{Nodes: 1, TCP: true, Tune: func(cfg *raftstore.Config) {
		cfg.TLS, cfg.Logger = ca.Issue(dir, cfg.NodeID), slog.New(slog.NewTextHandler(&said, nil))
	}})
	c.Leader()
	if err := os.WriteFile(filepath.Join(dir, "node.key"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Until("the refusal", func() bool { return said.Contains("cannot use the new certificates") })
	if said.Contains("certificates renewed") {
		t.Error("renewed without a key")
	}
	ca.Issue(dir, "n2")
	c.Until("the refusal of another node's", func() bool { return said.Contains(`not for node \"n1\"`) })
	if said.Contains("certificates renewed") {
		t.Error("the node took the certificate of another one")
	}
	ca.Issue(dir, "n1")
	c.Until("the new certificates", func() bool { return said.Contains("certificates renewed") })
}

// A tool that installs certificates may give them all the same time, and two can have the same size.
func TestACertificateIsNewWhateverTheTimeOfItsFile(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	install := func(id string) *raftstore.TLSConfig {
		next := t.TempDir()
		cfg := ca.Issue(next, id)
		for _, file := range []*string{&cfg.CertFile, &cfg.KeyFile, &cfg.CAFile} {
			raw, err := os.ReadFile(*file)
			if err != nil {
				t.Fatal(err)
			}
			raw = append(raw, bytes.Repeat([]byte("\n"), 4096-len(raw))...)
			to := filepath.Join(dir, filepath.Base(*file))
			if err := errors.Join(os.WriteFile(*file, raw, 0o600), os.Chtimes(*file, time.Time{}, time.Unix(1e9, 0)), os.Rename(*file, to)); err != nil {
				t.Fatal(err)
			}
			*file = to
		}
		return cfg
	}
	var said testutil.LogBuffer
	c := NewCluster(t, storetest.Options{Nodes: 1, TCP: true, Tune: func(cfg *raftstore.Config) {
		cfg.TLS, cfg.Logger = install(cfg.NodeID), slog.New(slog.NewTextHandler(&said, nil))
	}})
	c.Leader()
	install("n1")
	c.Until("the new certificate", func() bool { return said.Contains("certificates renewed") })
}

func TestANewCAWaitsForAMajorityButNotForEveryMember(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	c := NewCluster(t, storetest.Options{Nodes: 3, TCP: true,
		Tune: func(cfg *raftstore.Config) { cfg.TLS = ca.Issue(filepath.Join(dir, cfg.NodeID), cfg.NodeID) }})
	c.Leader()
	first, next := c.Nodes[0], storetest.NewAuthority(t)
	_, old := first.Store().Certificates()
	changed := func(i int) bool {
		_, now := c.Nodes[i].Store().Certificates()
		return !now.Equal(old)
	}
	next.Issue(filepath.Join(dir, "n1"), "n1")
	c.Until("the refusal", func() bool { return first.Store().CertificatesError() != nil })
	if changed(0) {
		t.Fatal("n1 changed its CA alone")
	}
	next.Issue(filepath.Join(dir, "n2"), "n2")
	c.Until("the new CA on n1 and n2, although n3 keeps the old one", func() bool { return changed(0) && changed(1) })
	first.Propose([]byte("new"))
}

func TestANewCertificateWaitsUntilAMajorityTrustsIt(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		ca, dir := storetest.NewAuthority(t), t.TempDir()
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.TLS = ca.Issue(filepath.Join(dir, cfg.NodeID), cfg.NodeID)
		}})
		c.Leader()
		first := c.Nodes[0]
		old, _ := first.Store().Certificates()
		renewed := func() bool {
			now, _ := first.Store().Certificates()
			return !now.Equal(old)
		}
		next := storetest.NewAuthority(t).Issue(filepath.Join(dir, "next"), "n1")
		add := func(from, to string, mode int) {
			data, err := os.ReadFile(from)
			assert.ErrorIs(t, "reading", err, nil)
			f, err := os.OpenFile(filepath.Join(dir, to, filepath.Base(from)), os.O_WRONLY|mode, 0)
			assert.ErrorIs(t, "opening", err, nil)
			_, err = f.Write(data)
			assert.ErrorIs(t, "writing", errors.Join(err, f.Close()), nil)
		}
		add(next.CAFile, "n1", os.O_APPEND)
		add(next.KeyFile, "n1", os.O_TRUNC)
		add(next.CertFile, "n1", os.O_TRUNC)
		c.Until("a decision", func() bool {
			return renewed() || strings.Contains(fmt.Sprint(first.Store().CertificatesError()), "no majority trusts")
		})
		if renewed() {
			t.Fatal("n1 has taken a certificate that nobody else trusts")
		}
		add(next.CAFile, "n2", os.O_APPEND)
		c.Until("the new certificate", renewed)
		c.Until("n3 to complain", func() bool { return strings.Contains(c.Nodes[2].Store().Status().Members[0].Problem, "certificate") })
	})
}

func TestSidecarsReachEachOther(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, _ := Unchecked(t, (*tallies).apply, 3, nil)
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
	InVirtualTime(t, func(t *testing.T) {
		c, _ := Unchecked(t, (*tallies).apply, 1, nil)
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

func TestOnlyTheLeaderAnswersQuestions(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Answer = func(_ context.Context, question []byte) ([]byte, error) {
				if len(question) == 0 {
					return nil, errors.New("no question")
				}
				return append([]byte(cfg.NodeID+" answers "), question...), nil
			}
		}})
		leader := c.Leader()
		c.Applied() // every node knows the leader
		for _, n := range c.Nodes {
			if got, err := n.Store().Ask(c.Ctx(), []byte("why")); err != nil || string(got) != leader.ID+" answers why" {
				t.Errorf("Ask on %s returned %q, %v; want the leader's answer", n.ID, got, err)
			}
			if _, err := n.Store().Ask(c.Ctx(), nil); err == nil || err.Error() != "no question" {
				t.Errorf("Ask on %s returned %v, want the leader's error", n.ID, err)
			}
		}
	})
}
