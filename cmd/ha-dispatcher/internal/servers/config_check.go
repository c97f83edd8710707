package servers

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// newConfig returns the 'config' command with its only subcommand, 'check'.
func newConfig() *cobra.Command {
	c := &cobra.Command{Use: "config", Short: "Check the configuration file of a node"}
	var f serveFlags
	check := &cobra.Command{
		Use: "check FILE [flags of serve]", DisableFlagsInUseLine: true,
		Short: "Report what is wrong with a configuration file",
		Long: `Checks a configuration file before you start a node with it. It lists all settings that would prevent 'serve --config FILE'
from starting, and certificates that others would reject. Before an upgrade, run the new release's check on every node's file.

The command starts nothing and does not read the node's data. So it cannot tell whether that data is damaged, or whether
--encryption-key-file has the right key for it.`,
		Example: `  # Run it as the node's user, who must be able to read the keys
  sudo -u ha-dispatcher ha-dispatcher config check \
    /etc/ha-dispatcher/ha-dispatcher.conf

  # Add any flags that the node gets on its command line
  ha-dispatcher config check common.conf --node-id n2 --host h2`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			f.configFile = args[0]
			return f.check(c)
		},
	}
	// The command accepts all flags of 'serve', but its help does not repeat them.
	f.register(check)
	check.Flags().VisitAll(func(flag *pflag.Flag) { flag.Hidden = flag.Name != "help" })
	c.AddCommand(check)
	return c
}

// check reports the mistakes in the configuration without starting a node. Warnings don't make it fail.
func (f *serveFlags) check(c *cobra.Command) error {
	out := c.ErrOrStderr()
	cfg, err := f.load(c, slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelWarn})), true)
	if cfg.REST.Authenticates() && !f.authReadsFlag.Changed && !sparkconf.MetricsTokenFile.IsSet(cfg.Spark) {
		fmt.Fprintf(out, "warning: reading needs a token, also for the web UI and /metrics; for Prometheus, set the property %s. "+
			"To let anyone read, set auth-reads = false; to confirm this, set it to true once all nodes have this release\n",
			sparkconf.MetricsTokenFile.Name)
	}
	if err == nil && !cfg.REST.Authenticates() && !cfg.REST.AdmitsEveryone() {
		fmt.Fprintln(out, "note: without authentication, the node serves only its own Unix user and root; for others, set --auth-tokens")
	}
	if err != nil {
		return err
	}
	if f.verbose {
		f.printSettings(out, cfg.Spark)
	}
	for _, w := range cfg.Exposed() {
		fmt.Fprintln(out, "warning:", w)
	}
	if err := checkRaftTrust(cfg); err != nil {
		fmt.Fprintln(out, "warning:", err)
	}
	fmt.Println(f.configFile + ": ok")
	return nil
}

// load returns the configuration of a node from the flags of c and the file of --config, or an error that lists every
// mistake. Warnings go to log.
//
// A node starts although its backups fail or its certificate has expired. So unless strict is set, such mistakes are
// only looked for once there are others.
func (f *serveFlags) load(c *cobra.Command, log *slog.Logger, strict bool) (node.Config, error) {
	file := new(cli.ConfigFile)
	var fileErr error
	if f.configFile != "" {
		if file, fileErr = cli.ApplyConfigFile(f.configFile, c.Flags(), newServe()); file == nil {
			return node.Config{}, fileErr
		}
	}
	cfg, flagsErr := f.config(c.Root().Version)
	cfg.Logger = log
	err := errors.Join(fileErr, flagsErr, cfg.Check())
	if err != nil || strict {
		err = errors.Join(err, checkDataDir(cfg.DataDir), checkBackupDir(cfg.Backup), checkCertificates(cfg))
	}
	return cfg, f.report(file, err)
}

// report returns an error with a line for each mistake in err, which starts with the mistake's position if that is known.
// It leaves out what only follows from another mistake. Those in the file of --config come first, in the order of its lines.
func (f *serveFlags) report(file *cli.ConfigFile, err error) error {
	var lines []error
	for _, finding := range console.DistinctErrors(err) {
		names := console.BlamedSettings(finding)
		if slices.ContainsFunc(names, file.Rejected) {
			continue
		}
		for line := range strings.SplitSeq(finding.Error(), "\n") {
			if position := cmp.Or(file.Position(names, line), f.properties.Position(names)); position != "" {
				line = position + ": " + line
			}
			lines = append(lines, errors.New(line))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	slices.SortStableFunc(lines, func(a, b error) int { return cmp.Compare(f.lineOf(a), f.lineOf(b)) })
	return cli.WithExitCode(cli.ExitCode(err), errors.Join(lines...))
}

// lineOf returns the line of the file of --config with which a line of the report starts, or else math.MaxInt.
func (f *serveFlags) lineOf(mistake error) int {
	number := math.MaxInt
	if text, found := strings.CutPrefix(mistake.Error(), f.configFile+":"); found {
		_, _ = fmt.Sscanf(text, "%d:", &number)
	}
	return number
}

// checkDataDir returns an error if a node could not use or create its data directory.
func checkDataDir(dir string) error {
	existing := dir
	if _, err := os.Stat(dir); os.IsNotExist(err) {
		existing = filepath.Dir(dir)
	}
	return console.BlameSettings(checkWritable("--data-dir", dir, existing), "data-dir")
}

// checkWritable returns an error unless existing is a directory in which this user may create files. existing is dir,
// the value of flag, or else the ancestor in which dir would be created.
func checkWritable(flag, dir, existing string) error {
	st, err := os.Stat(existing)
	switch {
	case err != nil:
		return fmt.Errorf("%s %s: %w", flag, dir, err)
	case !st.IsDir():
		return fmt.Errorf("%s %s: %s is not a directory", flag, dir, existing)
	case unix.Access(existing, unix.W_OK|unix.X_OK) != nil:
		return fmt.Errorf("%s %s: this user may not write to %s", flag, dir, existing)
	}
	return nil
}

// checkCertificates returns an error if peers or clients would reject this node's certificates, because they have
// expired or have the wrong name. It skips unreadable files, which node.Config.Check reports.
func checkCertificates(cfg node.Config) error {
	var errs []error
	// checkPair adds to errs if a certificate has expired, or if checkName rejects it. The name is that of nameFlags.
	checkPair := func(flag, certFile, keyFile string, checkName func(leaf *x509.Certificate) error, nameFlags ...string) {
		pair, err := textfile.LoadKeyPair(certFile, keyFile)
		if err != nil {
			return
		}
		if time.Now().After(pair.Leaf.NotAfter) {
			err := fmt.Errorf("--%s %s: expired on %s; 'ha-dispatcher tls create' renews certificates",
				flag, certFile, pair.Leaf.NotAfter.Format(time.DateOnly))
			errs = append(errs, console.BlameSettings(err, flag))
		}
		if err := checkName(pair.Leaf); err != nil {
			err = fmt.Errorf("--%s %s: %w; 'ha-dispatcher tls create' makes one with the right name", flag, certFile, err)
			errs = append(errs, console.BlameSettings(err, append([]string{flag}, nameFlags...)...))
		}
	}
	if files := cfg.RaftTLS; files != nil {
		checkPair("raft-cert", files.CertFile, files.KeyFile, func(leaf *x509.Certificate) error {
			if !certs.NamesNode(leaf, cfg.ID) {
				return fmt.Errorf("is for node %s, not for %s", cmp.Or(leaf.Subject.CommonName, strings.Join(leaf.DNSNames, " or ")), cfg.ID)
			}
			return nil
		}, "node-id")
	}
	checkHostName := func(leaf *x509.Certificate) error { return leaf.VerifyHostname(cfg.PublicHost) }
	checkPair("rest-cert", cfg.REST.TLS.CertFile, cfg.REST.TLS.KeyFile, checkHostName, "host", "public-host")
	checkPair("webui-cert", cfg.WebTLS.CertFile, cfg.WebTLS.KeyFile, checkHostName, "host", "public-host")
	return errors.Join(errs...)
}

// checkRaftTrust returns an error if nodes with the same --raft-ca would reject this node's certificate. The caller
// treats that only as a warning, because there may be no such nodes.
func checkRaftTrust(cfg node.Config) error {
	files := cfg.RaftTLS
	if files == nil {
		return nil
	}
	pair, pairErr := textfile.LoadKeyPair(files.CertFile, files.KeyFile)
	ca, caErr := textfile.Read(files.CAFile)
	if err := errors.Join(pairErr, caErr); err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	if err := certs.CheckTrust(&pair, roots); err != nil {
		return fmt.Errorf("other nodes will reject --raft-cert %s if they use --raft-ca %s: %w", files.CertFile, files.CAFile, err)
	}
	return nil
}

// checkBackupDir returns an error if a node could not use or create its directory for backups.
func checkBackupDir(o nodeadmin.BackupOptions) error {
	if err := o.CheckLocal(); err != nil {
		return mistake("backup-dir", "%v", err)
	}
	dir := o.Dir
	if dir == "" {
		return nil
	}
	// Check the nearest ancestor that exists.
	for existing := dir; ; existing = filepath.Dir(existing) {
		if _, err := os.Lstat(existing); !os.IsNotExist(err) {
			return console.BlameSettings(checkWritable("--backup-dir", dir, existing), "backup-dir", "data-dir")
		}
	}
}
