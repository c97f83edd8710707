package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/tokenfile"
)

// ClientFlags are the flags of every command that calls a server.
type ClientFlags struct {
	Credentials
	Servers []string       // the value of --server
	JSON    bool           // whether to print JSON
	Flags   *pflag.FlagSet // all flags of the command

	timeout  time.Duration
	stale    bool
	context  string
	repeated bool // no command makes changes concurrently
}

// RegisterWithoutJSON adds the flags for the connection. It also lets the shell complete the ids that c.Use names.
func (f *ClientFlags) RegisterWithoutJSON(c *cobra.Command) {
	f.registerConnection(c)
	f.Flags = c.Flags()
	f.Flags.StringVar(&f.context, "context", os.Getenv("HA_DISPATCHER_CONTEXT"), "use this cluster; 'ha-dispatcher context' lists them")
	f.Flags.DurationVar(&f.timeout, "timeout", 30*time.Second, "how long to keep retrying; one attempt can take up to 15s")
	NeverAValue(f.Flags, "--context", "--timeout")
	declareGroup(c, connectionFlagKey, ConnectionFlags, []string{"server", "context", "token-file", "ca", "cert", "key", "timeout"})
	_ = c.RegisterFlagCompletionFunc("context", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		names, _ := contexts()
		return names, cobra.ShellCompDirectiveNoFileComp
	})
	f.completeIDs(c)
}

// registerConnection adds the flags that a context can contain.
func (f *ClientFlags) registerConnection(c *cobra.Command) {
	def := []string{"127.0.0.1:7077", "127.0.0.1:7087", "127.0.0.1:7097"} // the addresses used by dev
	if env := os.Getenv("HA_DISPATCHER_SERVERS"); env != "" {
		def = strings.Split(env, ",")
	}
	fl := c.Flags()
	fl.StringSliceVar(&f.Servers, "server", def, "servers to try in turn: host[:port], or a URL with an optional path prefix; "+
		"$HA_DISPATCHER_SERVERS overrides the default")
	fl.StringVar(&f.TokenFile, "token-file", os.Getenv("HA_DISPATCHER_TOKEN_FILE"),
		"file with the token to authenticate with; or set $HA_DISPATCHER_TOKEN_FILE")
	fl.StringVar(&f.CAFile, "ca", os.Getenv("HA_DISPATCHER_CA"),
		"CA of the servers' certificates (PEM); implies HTTPS; or set $HA_DISPATCHER_CA")
	fl.StringVar(&f.CertFile, "cert", "", "certificate to authenticate with (PEM)")
	fl.StringVar(&f.KeyFile, "key", "", "private key for --cert")
	Optional(fl, "--token-file", "--ca", "--cert", "--key")
	NeverAValue(fl, "--server", "--token-file", "--ca", "--cert", "--key")
}

// Register adds the flags for the connection, and --json.
func (f *ClientFlags) Register(c *cobra.Command) {
	f.RegisterWithoutJSON(c)
	c.Flags().BoolVar(&f.JSON, "json", false, "print JSON")
	NotARequiredValue(c.Flags(), "--json")
}

// RegisterStale adds --stale, for commands that can work without a leader.
func (f *ClientFlags) RegisterStale(c *cobra.Command) {
	c.Flags().BoolVar(&f.stale, "stale", false, "accept possibly stale data; works without a leader")
	NeverAValue(c.Flags(), "--stale")
}

// Client returns a client for the servers, which the caller must close. Most commands use WithClient instead.
func (f *ClientFlags) Client() (*client.Client, error) {
	cfg, err := f.Config()
	if err != nil {
		return nil, err
	}
	return NewClient(cfg)
}

// Config returns the configuration of a client for the servers.
func (f *ClientFlags) Config() (client.Config, error) {
	if err := f.UseContext(); err != nil {
		return client.Config{}, err
	}
	if err := f.findDev(); err != nil {
		return client.Config{}, err
	}
	token, conf, err := f.Load()
	return client.Config{Servers: f.Servers, RetryFor: f.timeout, Stale: f.stale, Token: token, TLS: conf, OnRepeated: f.noteRepeated}, err
}

func (f *ClientFlags) noteRepeated() {
	f.repeated = true
	fmt.Fprintln(os.Stderr, "this is a repeated request: the cluster has handled it before, and gives its first answer")
}

// Repeated reports whether a server has recognized one of the command's requests as a repetition.
func (f *ClientFlags) Repeated() bool { return f.repeated }

// Patient reports whether a command that waits for a driver outlasts any outage.
func (f *ClientFlags) Patient() bool { return !f.Flags.Changed("timeout") }

// NewClient is client.New, with a usage error.
func NewClient(cfg client.Config) (*client.Client, error) {
	c, err := client.New(cfg)
	if err != nil {
		return nil, UsageError("%v", err)
	}
	return c, nil
}

// findDev fails fast if no server was specified and no dev node is listening on this machine.
func (f *ClientFlags) findDev() error {
	if f.Flags.Changed("server") || f.Flags.Changed("timeout") || os.Getenv("HA_DISPATCHER_SERVERS") != "" {
		return nil
	}
	for _, address := range f.Servers {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		if err == nil {
			return conn.Close()
		}
	}
	return WithExitCode(ExitUnavailable, fmt.Errorf("nothing listens on %s: start 'ha-dispatcher dev', "+
		"name your servers with --server, or choose a cluster with 'ha-dispatcher context use'",
		strings.Join(f.Servers, ", ")))
}

// WithClient calls do with a client for the servers, and adds advice and an exit code to its error.
func WithClient(cf *ClientFlags, do func(*client.Client) error) error {
	c, err := cf.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	return Explain(do(c))
}

// Action is what a command does with a client and its arguments. asJSON is the value of --json.
type Action func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error

// ClientCommand returns a command that calls a server. It has the flags for the connection, and --json.
func ClientCommand(use, short string, args cobra.PositionalArgs, do Action) *cobra.Command {
	return new(ClientFlags).Command(use, short, args, do)
}

// Command is ClientCommand for a command that needs f, for example to call RegisterStale.
func (f *ClientFlags) Command(use, short string, args cobra.PositionalArgs, do Action) *cobra.Command {
	c := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  args,
		RunE: func(c *cobra.Command, args []string) error {
			return WithClient(f, func(cl *client.Client) error { return do(c.Context(), cl, args, f.JSON) })
		},
	}
	f.Register(c)
	return c
}

// Credentials name the files with which a client authenticates itself and the servers. All are optional.
type Credentials struct {
	TokenFile, CAFile, CertFile, KeyFile string
}

// Load reads the files. conf is nil unless there is a CA or a certificate.
func (f *Credentials) Load() (token string, conf *tls.Config, err error) {
	if f.TokenFile != "" {
		if token, err = readToken(f.TokenFile); err != nil {
			return "", nil, err
		}
	}
	if f.CAFile != "" || f.CertFile != "" {
		conf, err = f.tls()
	}
	return token, conf, err
}

// readToken returns the first token in a file.
func readToken(path string) (string, error) {
	token, err := tokenfile.First(path)
	if errors.Is(err, tokenfile.ErrEmpty) {
		err = fmt.Errorf("%w; 'ha-dispatcher token create' prints a token to put there", err)
	}
	return token, err
}

func (f *Credentials) tls() (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.CAFile != "" {
		raw, err := textfile.Read(f.CAFile)
		if err != nil {
			return nil, fmt.Errorf("CA file: %w", err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(raw) {
			return nil, fmt.Errorf("CA file %s contains no certificate", f.CAFile)
		}
	}
	if f.CertFile != "" {
		pair, err := textfile.LoadKeyPair(f.CertFile, f.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("client certificate: %w", err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf, nil
}
