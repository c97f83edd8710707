package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/address"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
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
			case !rest.IsLoopback(f.host) && opts.Credentials == nil:
				return cli.UsageError("--host %s: must be a loopback address, because anyone who can reach this Mesos can run commands here; "+
					"for any other address, use --credentials", f.host)
			case f.host == "" || address.IsUnspecified(f.host):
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
	return cli.Lenient(c)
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

// readCredentials reads a file in one of the formats of mesos-master --credentials, and returns the secret of each
// principal. It rejects a file that is open to all users of the host.
func readCredentials(file string) (secrets map[string]string, err error) {
	st, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if st.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("every user of this host can use it: run 'chmod o= %s'", file)
	}
	raw, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, err
	}
	list, err := parseCredentials(raw)
	if err != nil {
		return nil, err
	}
	secrets = make(map[string]string)
	for _, c := range list {
		if _, err := mesosutil.NewCredentials(c.Principal, c.Secret); err != nil {
			return nil, fmt.Errorf("%s: %w", c.place, err)
		}
		if c.Secret == "" {
			return nil, fmt.Errorf("%s has no secret", c.place)
		}
		secrets[c.Principal] = c.Secret
	}
	if len(secrets) == 0 {
		return nil, errors.New("it names no principal")
	}
	return secrets, nil
}

// credential is an entry of a credentials file. The exported fields are decoded from JSON.
type credential struct {
	Principal, Secret string

	place string // where the entry is in the file, for error messages
}

// parseCredentials parses a credentials file: either JSON, or lines of the form PRINCIPAL SECRET.
func parseCredentials(raw []byte) (list []credential, err error) {
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, err
	}
	if len(lines) > 0 && strings.HasPrefix(lines[0].Text, "{") {
		return parseJSONCredentials(lines)
	}
	for _, line := range lines {
		words := strings.Fields(line.Text)
		if len(words) != 2 {
			return nil, line.Errorf("must be 'PRINCIPAL SECRET', or a comment on a line of its own")
		}
		list = append(list, credential{words[0], words[1], fmt.Sprint("line ", line.Number)})
	}
	return list, nil
}

// parseJSONCredentials parses the JSON form of a credentials file. It takes lines, so that a syntax error can name its
// line in the original file.
func parseJSONCredentials(lines []textfile.Line) ([]credential, error) {
	var text []byte
	for _, line := range lines {
		text = append(text, line.Text+"\n"...)
	}
	var file struct{ Credentials []credential }
	if err := json.Unmarshal(text, &file); err != nil { // don't wrap err, which may reveal part of a secret
		const want = `must be JSON such as {"credentials": [{"principal": "NAME", "secret": "SECRET"}]}`
		if syntax := new(json.SyntaxError); errors.As(err, &syntax) {
			return nil, lines[bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n"))].Errorf(want)
		}
		return nil, errors.New(want)
	}
	for i := range file.Credentials {
		file.Credentials[i].place = fmt.Sprint("principal ", i+1)
	}
	return file.Credentials, nil
}
