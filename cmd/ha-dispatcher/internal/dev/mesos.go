package dev

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// newMesos returns the 'mesos' command, which runs the small Mesos of package localmesos. That Mesos runs tasks without
// isolation, so the command listens beyond loopback only with --credentials.
func newMesos() *cobra.Command {
	var f struct {
		host, credentials, resources, attributes, workDir, readyFile string
		port, agents                                                 int
		verbose                                                      bool
	}
	c := &cobra.Command{
		Use:   "mesos",
		Short: "Run a small Mesos on this machine, for tests",
		Long: `Runs a small Mesos master and some agents in one process. Use it on laptops and for tests, not in production. It supports
the v1 scheduler API and runs tasks as normal processes of this user, without isolation.

With --credentials, it can serve other machines. Anyone with a principal's secret can run commands here, and the secret
is sent over plain HTTP, so use a network that you trust.`,
		Example: `  ha-dispatcher mesos --agents 3 --resources 'cpus:2;mem:2048'

  # Serve other machines
  (umask 077; echo "spark $(openssl rand -hex 16)" > credentials)
  ha-dispatcher mesos --host m1 --credentials credentials`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			opts := localmesos.Options{
				Addr: net.JoinHostPort(f.host, strconv.Itoa(f.port)), Agents: f.agents,
				Resources: f.resources, Attributes: f.attributes, WorkDir: f.workDir,
			}
			if f.credentials != "" {
				var err error
				if opts.Credentials, err = readCredentials(f.credentials); err != nil {
					return cli.UsageError("--credentials %s: %w", f.credentials, err)
				}
			}
			switch {
			case !netutil.IsLoopback(f.host) && opts.Credentials == nil:
				return cli.UsageError("--host %s: must be a loopback address, because anyone who can reach this Mesos can run commands here; "+
					"for any other address, use --credentials", f.host)
			case f.host == "" || netutil.IsUnspecified(f.host):
				return cli.UsageError("--host %q: must be the address at which the nodes reach this machine", f.host)
			}
			if f.verbose {
				opts.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
			}
			return runMesos(c.Context(), opts, f.readyFile)
		},
	}

	fl := c.Flags()
	fl.StringVar(&f.host, "host", "127.0.0.1", "address to listen on and advertise; without --credentials, only a loopback address")
	fl.IntVar(&f.port, "port", 5050, "port; 0 picks a free one")
	fl.StringVar(&f.credentials, "credentials", "",
		"file of principals that may use this Mesos, one 'PRINCIPAL SECRET' per line, or JSON as for mesos-master")
	fl.IntVar(&f.agents, "agents", 2, "number of agents")
	fl.StringVar(&f.resources, "resources", "", "resources of each agent (default 'cpus:4;mem:4096;disk:8192' and ports)")
	fl.StringVar(&f.attributes, "attributes", "", "attributes of each agent, such as 'rack:a;os:debian'")
	fl.StringVar(&f.workDir, "work-dir", "", "directory for the sandboxes (default: a temporary one, removed at the end)")
	fl.StringVar(&f.readyFile, "ready-file", "", "when Mesos is up, write its URL to this file (JSON)")
	fl.BoolVar(&f.verbose, "verbose", false, "log what the master and agents do")
	cli.GroupFlags(c, "Master", "host", "port", "credentials")
	cli.GroupFlags(c, "Agents", "agents", "resources", "attributes", "work-dir")
	cli.GroupFlags(c, "Monitoring", "verbose", "ready-file")
	return c
}

// runMesos starts Mesos, announces its URL, and runs it until ctx is done. readyFile may be empty.
func runMesos(ctx context.Context, opts localmesos.Options, readyFile string) error {
	m, err := localmesos.Start(ctx, opts)
	if err != nil {
		return err
	}
	if readyFile != "" {
		raw, _ := json.Marshal(map[string]any{"url": m.URL(), "pid": os.Getpid()})
		if err := durable.WriteFile(readyFile, append(raw, '\n'), 0o600); err != nil {
			m.Close()
			return err
		}
	}
	fmt.Printf("mesos master at %s, sandboxes in %s\nready\n", m.URL(), m.WorkDir())
	<-ctx.Done()
	return m.Close()
}
