package raftstore

import (
	"crypto/x509"
	"time"
)

// TLSConfig names the PEM files for TLS between nodes. Both sides present a
// certificate that is signed by CAFile and has the node id as its common name or
// a DNS name. Changed files are picked up within a second, for new connections.
type TLSConfig struct {
	CertFile, KeyFile, CAFile string
}

// watchCertificates picks up new certificates. It makes the other nodes
// reconnect, so that a node that doesn't trust the new ones complains now and not
// at the next restart.
func (s *Store) watchCertificates() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.node.Stopped:
			return
		}
		renewed, err := s.mux.TLS.Refresh()
		if err != nil {
			s.log.Error("raftstore: cannot use the new certificates; keeping the old ones", "error", err)
		}
		if renewed {
			cert, _ := s.mux.TLS.Certificates()
			s.log.Info("raftstore: certificates renewed", "expires", cert.NotAfter)
			s.liveness.RenewHello()
		}
	}
}

// Certificates returns the certificate that this node presents to the others, and the CA of
// TLSConfig.CAFile that has signed it. Without TLS, both are nil.
func (s *Store) Certificates() (own, ca *x509.Certificate) {
	if s.mux.TLS == nil {
		return nil, nil
	}
	return s.mux.TLS.Certificates()
}

// CertificatesError returns why the current contents of the files of TLSConfig cannot be used, or nil. Until they
// can, the node keeps its old certificates.
func (s *Store) CertificatesError() error {
	if s.mux.TLS == nil {
		return nil
	}
	return s.mux.TLS.ReloadError()
}
