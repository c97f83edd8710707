package node

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// certificateSource is a certificate file or CA file that the node uses.
type certificateSource struct {
	file string
	// current returns the certificate in use that determines when the file stops working, or nil.
	current func() *x509.Certificate
	// reloadErr returns why the changed file cannot be used, or nil. It is nil for CA files.
	reloadErr    func() error
	needsRestart bool // the node reads the file only when it starts
}

// certificateSources returns the files of Raft and of the HTTP ports. The key pairs must have been loaded.
func (s *tlsFiles) certificateSources() (all []certificateSource) {
	if files := s.cfg.RaftTLS; files != nil {
		all = append(all, certificateSource{
			file: files.CertFile, reloadErr: s.store.CertificatesError,
			current: func() *x509.Certificate {
				return nodeadmin.FirstToExpire(s.store.Sidecar().Certificate())
			},
		})
		all = append(all, certificateSource{
			file: files.CAFile,
			current: func() *x509.Certificate {
				_, ca := s.store.Certificates()
				return ca
			},
		})
	}
	for _, port := range []struct {
		rest.TLSConfig
		pair *textfile.KeyPair
	}{{s.cfg.REST.TLS, s.rest}, {s.cfg.WebTLS, s.web}} {
		if port.pair != nil {
			all = append(all, certificateSource{
				file: port.CertFile, reloadErr: port.pair.Err,
				current: func() *x509.Certificate {
					return nodeadmin.FirstToExpire(port.pair.Current())
				},
			})
		}
		if content, err := textfile.Read(port.ClientCAFile); err == nil {
			ca := clientCA(content, time.Now())
			current := func() *x509.Certificate { return ca }
			all = append(all, certificateSource{file: port.ClientCAFile, current: current, needsRestart: true})
		}
	}
	return all
}

// clientCA returns the CA in a PEM file that expires next, or nil if the file has none. It returns an expired CA only
// if all have expired, because otherwise no client depends on that CA any more.
func clientCA(pemData []byte, now time.Time) *x509.Certificate {
	var all []*x509.Certificate
	for block, more := pem.Decode(pemData); block != nil; block, more = pem.Decode(more) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	for i, c := range all {
		if c.NotAfter.After(now) || i == len(all)-1 {
			return c
		}
	}
	return nil
}

// certificates describes the certificates that the node currently uses, one per file, with advice on how to renew each.
func (s *tlsFiles) certificates() (all []*fsm.Certificate) {
	seen := map[string]bool{}
	for _, source := range s.sources {
		c, file := source.current(), source.file
		if path, err := filepath.Abs(file); err == nil {
			file = path
		}
		if c == nil || seen[file] {
			continue
		}
		seen[file] = true
		advice := renewalAdvice(c)
		if source.needsRestart {
			advice += "; then remove the old CA from this file, and restart the node"
		}
		all = append(all, &fsm.Certificate{
			File: file, RenewMs: nodeadmin.Renewal(c).UnixMilli(), ExpiresMs: c.NotAfter.UnixMilli(), Remedy: advice,
		})
	}
	return all
}

// reloadErrors yields each certificate file that has changed but cannot be used, with the reason. The node keeps using
// the previous certificate. A file that serves several ports may be yielded more than once.
func (s *tlsFiles) reloadErrors(yield func(file string, err error) bool) {
	for _, source := range s.sources {
		if source.reloadErr == nil {
			continue
		}
		if err := source.reloadErr(); err != nil && !yield(source.file, err) {
			return
		}
	}
}

// renewalAdvice tells an operator how to renew a certificate. That depends on whether 'ha-dispatcher tls create' has
// issued it.
func renewalAdvice(c *x509.Certificate) string {
	id, hosts := certs.NodeOf(c)
	switch {
	case id != "":
		return fmt.Sprintf("run 'ha-dispatcher tls create %s=%s' where you created it (add --dir if the current CA is not in ./certs), and copy the new key and certificate over the old ones",
			id, strings.Join(hosts, ","))
	case certs.IsAuthority(c):
		return "create a new CA with 'ha-dispatcher tls create --dir NEW-DIRECTORY NODE=HOST…', and follow 'Change the CA' in docs/runbooks.md"
	}
	return "get a new one from its issuer, " + cmp.Or(c.Issuer.CommonName, c.Issuer.String())
}
