package nodeadmin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file issues the nodes' certificates from a CA that is kept in a directory, and decides when a certificate is due
// for renewal.

const (
	caYears = 10  // the lifetime of a new CA
	maxDays = 825 // the longest lifetime of a certificate; some browsers reject longer ones
)

// Validity checks the value of the flag --days, and returns it as a duration.
func Validity(days int) (time.Duration, error) {
	if days < 1 || days > maxDays {
		return 0, console.Usagef("--days %d: must be from 1 to %d", days, maxDays)
	}
	return time.Duration(days) * 24 * time.Hour, nil
}

// CreateCertificates issues a key and a certificate for each argument of the form NODE=HOST[,HOST...], writes them to
// the subdirectory NODE of dir, and lists them on out. It uses the CA in dir, or creates one there.
func CreateCertificates(out io.Writer, dir string, args []string, validity time.Duration) error {
	nodes, err := parseNodes(args)
	if err != nil {
		return err
	}
	unlock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	ca, err := openCA(out, dir)
	if err != nil {
		return err
	}
	until := time.Now().Add(validity)
	if end := ca.Certificate().NotAfter; until.After(end) {
		return fmt.Errorf("the CA in %s expires on %s, before the certificates would; "+
			"use fewer --days, or another --dir for a new CA (docs/runbooks.md, Change the CA)", dir, end.Format(time.DateOnly))
	}
	for _, n := range nodes {
		pair, err := ca.Issue(n.id, n.hosts, until)
		if err != nil {
			return err
		}
		nodeDir := filepath.Join(dir, n.id)
		if err := keepForeignKey(out, nodeDir, ca); err != nil {
			return err
		}
		// The key is group-readable, so that the node can read a copy in the packages' /etc/ha-dispatcher.
		if err := errors.Join(os.MkdirAll(nodeDir, 0o700), writePair(filepath.Join(nodeDir, "node"), pair, 0o640),
			durable.WriteFile(filepath.Join(nodeDir, "ca.pem"), ca.PEM(), 0o644)); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s  node.key node.pem ca.pem, valid until %s\n", nodeDir, until.Format(time.DateOnly))
	}
	return nil
}

// keepForeignKey copies a node's files to a new directory beside dir, unless ca has issued them. They are about to be
// overwritten, and ca could not issue them again.
func keepForeignKey(out io.Writer, dir string, ca *certs.Authority) error {
	if _, err := os.Stat(filepath.Join(dir, "node.key")); errors.Is(err, fs.ErrNotExist) || issuedBy(ca, filepath.Join(dir, "node.pem")) {
		return nil
	}
	aside, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".set-aside-")
	if err != nil {
		return err
	}
	for _, name := range []string{"node.key", "node.pem", "ca.pem"} {
		data, err := textfile.ReadRaw(filepath.Join(dir, name))
		if err == nil {
			err = durable.WriteFile(filepath.Join(aside, name), data, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot keep the files in %s, which are not from this CA: %w; move them away, or use another --dir", dir, err)
		}
	}
	fmt.Fprintf(out, "%s  the previous files of %s, which are not from this CA\n", aside, filepath.Base(dir))
	return durable.SyncParent(aside)
}

// issuedBy reports whether ca has signed the first certificate in a PEM file.
func issuedBy(ca *certs.Authority, file string) bool {
	text, _ := textfile.Read(file) // an unreadable file has no block
	block, _ := pem.Decode(text)
	if block == nil {
		return false
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	return err == nil && cert.CheckSignatureFrom(ca.Certificate()) == nil
}

// nodeSpec is a parsed argument of CreateCertificates.
type nodeSpec struct {
	id    string
	hosts []string
}

// parseNodes parses arguments of the form NODE=HOST[,HOST...]. An ID must be usable as the name of a directory.
func parseNodes(args []string) (nodes []nodeSpec, err error) {
	for _, arg := range args {
		id, list, found := strings.Cut(arg, "=")
		if !found || id == "" {
			return nil, console.Usagef("node %s: must be NODE=HOST[,HOST...]", arg)
		}
		if id != filepath.Base(id) || strings.HasPrefix(id, ".") {
			return nil, console.Usagef("node %s: %q is not a valid node id", arg, id)
		}
		hosts := strings.Split(list, ",")
		for _, h := range hosts {
			if h == "" || (strings.ContainsAny(h, ":/ ") && net.ParseIP(h) == nil) {
				return nil, console.Usagef("node %s: %q is not a host name or an IP address; ports are not part of it", arg, h)
			}
		}
		nodes = append(nodes, nodeSpec{id, hosts})
	}
	return nodes, nil
}

// lockDir creates a directory and waits for an exclusive lock on it, so that two commands cannot mix their keys and
// certificates.
func lockDir(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_EX) // not every file system supports it
	return func() { _ = f.Close() }, nil
}

// openCA returns the CA in dir, or creates one if dir has neither of its files.
func openCA(out io.Writer, dir string) (*certs.Authority, error) {
	file := filepath.Join(dir, "ca")
	cert, certErr := textfile.Read(file + ".pem")
	key, keyErr := textfile.Read(file + ".key")
	switch noCert, noKey := errors.Is(certErr, fs.ErrNotExist), errors.Is(keyErr, fs.ErrNotExist); {
	case noCert && noKey:
		return newCA(out, dir, file)
	case noCert || noKey: // a new CA would make the old certificates useless
		return nil, fmt.Errorf("%s has only one of ca.pem and ca.key; restore the other file, or use another --dir for a new CA", dir)
	}
	ca, err := certs.ReadAuthority(certs.Pair{Certificate: cert, Key: key})
	if err = errors.Join(certErr, keyErr, err); err != nil {
		return nil, fmt.Errorf("%s has no usable CA: %w; if you have changed the CA, copy both its ca.pem and its ca.key there", dir, err)
	}
	return ca, nil
}

// newCA creates a CA, and saves it as file.key and file.pem.
func newCA(out io.Writer, dir, file string) (*certs.Authority, error) {
	pair, err := certs.NewAuthority(time.Now().AddDate(caYears, 0, 0))
	if err != nil {
		return nil, err
	}
	if err := writePair(file, pair, 0o600); err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "%s  a new CA, valid for %d years\n", dir, caYears)
	return certs.ReadAuthority(pair)
}

// writePair writes the key to file.key with the given mode, and the certificate to file.pem.
func writePair(file string, p certs.Pair, keyMode os.FileMode) error {
	return errors.Join(durable.WriteFile(file+".key", p.Key, keyMode), durable.WriteFile(file+".pem", p.Certificate, 0o644))
}

// renewBefore is how long before its expiry a certificate should be renewed. A certificate that is valid for less than
// a year gets a twelfth of its lifetime instead, so that an automatic renewal happens before the warning.
const renewBefore = 30 * 24 * time.Hour

// FirstToExpire returns the certificate of a chain that expires first, which may be that of an intermediate CA.
func FirstToExpire(pair *tls.Certificate) *x509.Certificate {
	first := pair.Leaf
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil && c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	return first
}

// Renewal returns the time at which a certificate is due for renewal.
func Renewal(c *x509.Certificate) time.Time {
	return c.NotAfter.Add(-WarningPeriod(c.NotAfter.Sub(c.NotBefore)))
}

// WarningPeriod returns how long before the end of its lifetime a certificate or a token gets a warning.
func WarningPeriod(lifetime time.Duration) time.Duration { return min(renewBefore, lifetime/12) }
