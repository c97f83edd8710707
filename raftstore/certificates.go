package raftstore

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// certWatcher reloads the TLS files when they change.
type certWatcher struct {
	node     *raftnode.Node
	mux      *network.Mux
	liveness *liveness.Monitor
}

// TLSConfig names the PEM files for TLS between nodes. Both sides present a
// certificate that is signed by CAFile and has the node id as its common name or
// a DNS name. A wildcard such as *.nodes.example covers the ids that are host names in
// that domain. Changed files are picked up within a second, for new connections,
// unless they would replace a working certificate with one that breaks these rules,
// or cut the node off from the majority. So a node keeps a valid certificate until a
// majority trusts the new one.
type TLSConfig struct {
	CertFile, KeyFile, CAFile string
}

// watchCertificates checks the TLS files once a second, until the node stops. After it has picked up new certificates, it
// makes the other nodes reconnect, so that a node that doesn't trust them complains right away, and not at its next
// restart.
func (cw *certWatcher) watchCertificates() {
	for {
		select {
		case <-time.After(retry.UntilTick(time.Second)):
		case <-cw.node.Stopped:
			return
		}
		// Refresh asks for the members' certificates if it needs them to judge the new files. Keep them for the warning
		// below.
		var peers []network.PeerCertificate
		renewed, err := cw.mux.TLS.Refresh(func(offered *tls.Certificate) []network.PeerCertificate {
			peers = cw.peerCertificates(offered)
			return peers
		})
		for _, p := range peers {
			if renewed && cw.mux.TLS.Rejects(p) {
				cw.node.Logger.Warn("raftstore: the new CA file rejects a member, which cannot reconnect until it has a new certificate",
					"member", p.ID)
			}
		}
		if err != nil {
			cw.node.Logger.Error("raftstore: cannot use the new certificates; keeping the old ones", "error", err)
		}
		if renewed {
			cert, _ := cw.mux.TLS.Certificates()
			cw.node.Logger.Info("raftstore: certificates renewed", "expires", cert.NotAfter)
			cw.liveness.RenewHello()
		}
	}
}

// peerCertificates returns an element for each member. For the other members, it has the certificate that the member
// presents, and whether the member trusts the offered one, as far as they respond within two seconds.
func (cw *certWatcher) peerCertificates(offered *tls.Certificate) []network.PeerCertificate {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	members := cw.node.Servers()
	peers := make([]network.PeerCertificate, len(members))
	var wg sync.WaitGroup
	for i, srv := range members {
		m := raftnode.PeerOf(srv)
		peers[i] = network.PeerCertificate{ID: m.ID, Voter: srv.Suffrage == raft.Voter}
		if m.ID != cw.node.ID {
			wg.Go(func() { peers[i].Chain, peers[i].Trusts = cw.mux.ExchangeCertificates(ctx, m.ID, m.Addr, offered) })
		}
	}
	wg.Wait()
	return peers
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
