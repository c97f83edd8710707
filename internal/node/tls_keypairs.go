package node

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// tlsFiles has the key pairs of the node's HTTP ports, which are reloaded when their files change. It also tells when each
// of the node's certificates expires, including those of Raft, and which files could not be reloaded. It is safe for
// concurrent use.
type tlsFiles struct {
	cfg   *Config
	store *raftstore.Store // has loaded the files of Raft
	// rest and web are the key pairs of the REST API and of the web UI. They are nil for a port without TLS.
	rest, web *textfile.KeyPair
	sources   []certificateSource
}

// loadTLSFiles loads the key pairs of the REST API and the web UI.
//
// A port that has the same certificate file as Raft presents whatever certificate Raft does, so that a renewed
// certificate is accepted on all of these ports or on none. On behalf of such a port, Raft also rejects a certificate
// that drops cfg.PublicHost and all other names of the host.
func loadTLSFiles(cfg *Config, store *raftstore.Store) (_ *tlsFiles, err error) {
	s := &tlsFiles{cfg: cfg, store: store}
	if cfg.RaftTLS != nil {
		store.Sidecar().RequireHost(func() string {
			if s.sharesWithRaft(cfg.REST.TLS) || s.sharesWithRaft(cfg.WebTLS) {
				return cfg.PublicHost
			}
			return ""
		})
	}
	if s.rest, err = s.loadKeyPair(cfg.REST.TLS); err != nil {
		return nil, fmt.Errorf("rest: server certificate: %w", err)
	}
	if s.web, err = s.loadKeyPair(cfg.WebTLS); err != nil {
		return nil, fmt.Errorf("pages: server certificate: %w", err)
	}
	s.sources = s.certificateSources()
	return s, nil
}

// loadKeyPair loads the key pair of one port. It returns nil for a port without TLS.
func (s *tlsFiles) loadKeyPair(port rest.TLSConfig) (*textfile.KeyPair, error) {
	if port.CertFile == "" {
		return nil, nil
	}
	pair, err := textfile.WatchKeyPair(port.CertFile, port.KeyFile, s.cfg.Logger)
	if err != nil {
		return nil, err
	}
	pair.Host = s.cfg.PublicHost
	pair.Shared = func() *tls.Certificate {
		if !s.sharesWithRaft(port) {
			return nil
		}
		return s.store.Sidecar().Certificate()
	}
	return pair, nil
}

// sharesWithRaft reports whether a port's certificate file is currently Raft's file, a link to it or a copy of it. This
// can change while the node runs, so the result is not cached.
func (s *tlsFiles) sharesWithRaft(port rest.TLSConfig) bool {
	if s.cfg.RaftTLS == nil || port.CertFile == "" {
		return false
	}
	a, b := s.cfg.RaftTLS.CertFile, port.CertFile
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
