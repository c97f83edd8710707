// Package tlsfiles loads the TLS files of a dispatcher node, and reports on them.
//
// A [Set] has the key pairs of the node's HTTP ports, which are reloaded when their files change. It also tells when
// each of the node's certificates expires, including those of Raft, and which files could not be reloaded. [ForMesos]
// configures the connections that the node makes to Mesos.
package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile/filewatch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Config names the TLS files of a node.
type Config struct {
	// REST and Web are the files of the REST API and of the web UI. A port without a CertFile has no TLS.
	REST, Web rest.TLSConfig
	// Raft is nil if the nodes talk to each other without TLS. Otherwise, Store is the open store that has loaded the files.
	Raft  *raftstore.TLSConfig
	Store *raftstore.Store
	// PublicHost is the name under which clients reach the HTTP ports.
	PublicHost string
	Logger     *slog.Logger
}

// Set is the certificates that a node uses. It is safe for concurrent use.
type Set struct {
	// REST and Web are the key pairs of the REST API and of the web UI. They are nil for a port without TLS.
	REST, Web *filewatch.KeyPair

	cfg     Config
	sources []certificateSource
}

// Load loads the key pairs of the REST API and the web UI.
//
// A port that has the same certificate file as Raft presents whatever certificate Raft does, so that a renewed
// certificate is accepted on all of these ports or on none. On behalf of such a port, Raft also rejects a certificate
// that drops cfg.PublicHost and all other names of the host.
func Load(cfg Config) (_ *Set, err error) {
	s := &Set{cfg: cfg}
	if cfg.Raft != nil {
		cfg.Store.Sidecar().RequireHost(func() string {
			if s.sharesWithRaft(cfg.REST) || s.sharesWithRaft(cfg.Web) {
				return cfg.PublicHost
			}
			return ""
		})
	}
	if s.REST, err = s.loadKeyPair(cfg.REST); err != nil {
		return nil, fmt.Errorf("rest: server certificate: %w", err)
	}
	if s.Web, err = s.loadKeyPair(cfg.Web); err != nil {
		return nil, fmt.Errorf("pages: server certificate: %w", err)
	}
	s.sources = s.certificateSources()
	return s, nil
}

// loadKeyPair loads the key pair of one port. It returns nil for a port without TLS.
func (s *Set) loadKeyPair(port rest.TLSConfig) (*filewatch.KeyPair, error) {
	if port.CertFile == "" {
		return nil, nil
	}
	pair, err := filewatch.LoadKeyPair(port.CertFile, port.KeyFile, s.cfg.Logger)
	if err != nil {
		return nil, err
	}
	pair.Host = s.cfg.PublicHost
	pair.Shared = func() *tls.Certificate {
		if !s.sharesWithRaft(port) {
			return nil
		}
		return s.cfg.Store.Sidecar().Certificate()
	}
	return pair, nil
}

// sharesWithRaft reports whether a port's certificate file is currently Raft's file, a link to it or a copy of it. This
// can change while the node runs, so the result is not cached.
func (s *Set) sharesWithRaft(port rest.TLSConfig) bool {
	if s.cfg.Raft == nil || port.CertFile == "" {
		return false
	}
	a, b := s.cfg.Raft.CertFile, port.CertFile
	return a == b || sameFile(a, b) || sameContent(a, b)
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

func sameContent(a, b string) bool {
	dataA, errA := textfile.ReadRaw(a)
	dataB, errB := textfile.ReadRaw(b)
	return errA == nil && errB == nil && len(dataA) > 0 && bytes.Equal(dataA, dataB)
}
