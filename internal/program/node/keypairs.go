package node

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/filewatch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// loadKeyPairs loads the certificates of the REST API and the web UI. A port that has the same certificate file as
// Raft presents whatever Raft does, so that a new certificate is accepted on all of them or on none.
func (n *Node) loadKeyPairs() (err error) {
	if n.cfg.RaftTLS != nil {
		n.store.Sidecar().RequireHost(func() string {
			if n.sharesWithRaft(n.cfg.REST.TLS) || n.sharesWithRaft(n.cfg.WebTLS) {
				return n.cfg.PublicHost
			}
			return ""
		})
	}
	if n.restPair, err = n.loadKeyPair(n.cfg.REST.TLS); err != nil {
		return fmt.Errorf("rest: server certificate: %w", err)
	}
	if n.webPair, err = n.loadKeyPair(n.cfg.WebTLS); err != nil {
		return fmt.Errorf("pages: server certificate: %w", err)
	}
	n.certs = n.certificateSources()
	return nil
}

// loadKeyPair returns nil for a port without TLS.
func (n *Node) loadKeyPair(port rest.TLSConfig) (*filewatch.KeyPair, error) {
	if port.CertFile == "" {
		return nil, nil
	}
	pair, err := filewatch.LoadKeyPair(port.CertFile, port.KeyFile, n.cfg.Logger)
	if err != nil {
		return nil, err
	}
	pair.Host = n.cfg.PublicHost
	pair.Shared = func() *tls.Certificate {
		if !n.sharesWithRaft(port) {
			return nil
		}
		return n.store.Sidecar().Certificate()
	}
	return pair, nil
}

// sharesWithRaft reports whether a port's certificate file is currently Raft's, a link to it or a copy of it.
func (n *Node) sharesWithRaft(port rest.TLSConfig) bool {
	if n.cfg.RaftTLS == nil || port.CertFile == "" {
		return false
	}
	a, b := n.cfg.RaftTLS.CertFile, port.CertFile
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
