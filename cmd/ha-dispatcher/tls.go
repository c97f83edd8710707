package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/textfile"
)

const (
	caYears = 10
	maxDays = 825 // some browsers reject longer validity periods
)

func newTLS() *cobra.Command {
	c := &cobra.Command{Use: "tls", Short: "Create and renew certificates for the nodes"}
	var dir string
	var days int
	create := &cobra.Command{
		Use:   "create NODE=HOST[,HOST...]...",
		Short: "Create a CA, and a key and a certificate for each node",
		Long: `Creates a CA, and a key and a certificate for each node. A certificate is valid for the node's
id, its hosts and localhost, so you can use it on all three ports.

To renew certificates or to add nodes, run the command again with the same --dir. It keeps the CA.`,
		Example: `  ha-dispatcher tls create n1=h1 n2=h2 n3=h3,10.0.0.3
  scp certs/n1/* h1:/etc/ha-dispatcher`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if days < 1 || days > maxDays {
				return usageError("--days %d: must be from 1 to %d", days, maxDays)
			}
			return createCertificates(dir, args, time.Duration(days)*24*time.Hour)
		},
	}
	create.Flags().StringVar(&dir, "dir", "certs", "directory for the files; keep its ca.key secret, and do not copy it to the nodes")
	create.Flags().IntVar(&days, "days", 365, "number of days until the nodes' certificates expire")
	neverAValue(create.Flags(), "--dir", "--days")
	c.AddCommand(create)
	return c
}

func createCertificates(dir string, nodes []string, valid time.Duration) error {
	hosts := make([][]string, len(nodes))
	for i, arg := range nodes {
		id, list, err := pair("node", arg, "NODE=HOST[,HOST...]")
		if err != nil {
			return err
		}
		if id != filepath.Base(id) || strings.HasPrefix(id, ".") {
			return usageError("node %s: %q is not a valid node id", arg, id)
		}
		nodes[i], hosts[i] = id, strings.Split(list, ",")
		for _, h := range hosts[i] {
			if h == "" || strings.ContainsAny(h, ":/ ") && net.ParseIP(h) == nil {
				return usageError("node %s: %q is not a host name or an IP address; ports are not part of it", arg, h)
			}
		}
	}
	unlock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	ca, err := openCA(dir)
	if err != nil {
		return err
	}
	until := time.Now().Add(valid)
	if end := ca.Certificate().NotAfter; until.After(end) {
		return fmt.Errorf("the CA in %s expires on %s, before the certificates would; use fewer --days, or another --dir for a new CA (docs/runbooks.md, Change the CA)",
			dir, end.Format(time.DateOnly))
	}
	for i, id := range nodes {
		node, err := ca.Issue(id, hosts[i], until)
		if err != nil {
			return err
		}
		into := filepath.Join(dir, id)
		// The key is group-readable, so that the node can read a copy in the packages' /etc/ha-dispatcher.
		if err := errors.Join(os.MkdirAll(into, 0o700), writePair(filepath.Join(into, "node"), node, 0o640),
			durable.WriteFile(filepath.Join(into, "ca.pem"), ca.PEM(), 0o644)); err != nil {
			return err
		}
		fmt.Printf("%s  node.key node.pem ca.pem, valid until %s\n", into, until.Format(time.DateOnly))
	}
	fmt.Println("\nCopy the files of each node to its host, for 'serve --raft-key node.key --raft-cert node.pem --raft-ca ca.pem',\nand --rest-key, --rest-cert, --webui-key and --webui-cert. A running node notices new files.")
	return nil
}

// lockDir creates a directory and waits for its lock, so that two commands cannot mix their keys and certificates.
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

// openCA returns the CA in a directory, or creates one there.
func openCA(dir string) (*certs.Authority, error) {
	file := filepath.Join(dir, "ca")
	cert, certErr := textfile.Read(file + ".pem")
	key, keyErr := textfile.Read(file + ".key")
	switch noCert, noKey := errors.Is(certErr, fs.ErrNotExist), errors.Is(keyErr, fs.ErrNotExist); {
	case noCert && noKey:
		return newCA(dir, file)
	case noCert || noKey: // a new CA would make the old certificates useless
		return nil, fmt.Errorf("%s has only one of ca.pem and ca.key; restore the other file, or use another --dir for a new CA", dir)
	}
	ca, err := certs.ReadAuthority(certs.Pair{Certificate: cert, Key: key})
	if err = errors.Join(certErr, keyErr, err); err != nil {
		return nil, fmt.Errorf("%s has no usable CA: %w; if you have changed the CA, copy both its ca.pem and its ca.key there", dir, err)
	}
	return ca, nil
}

func newCA(dir, file string) (*certs.Authority, error) {
	pair, err := certs.NewAuthority(time.Now().AddDate(caYears, 0, 0))
	if err != nil {
		return nil, err
	}
	if err := writePair(file, pair, 0o600); err != nil {
		return nil, err
	}
	fmt.Printf("%s  a new CA, valid for %d years\n", dir, caYears)
	return certs.ReadAuthority(pair)
}

// writePair writes FILE.key, with this mode, and FILE.pem.
func writePair(file string, p certs.Pair, mode os.FileMode) error {
	return errors.Join(durable.WriteFile(file+".key", p.Key, mode), durable.WriteFile(file+".pem", p.Certificate, 0o644))
}
