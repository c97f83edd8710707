package dev

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// newBench returns the 'bench' command, a front end to package loadgen. It declares its own connection flags instead of
// using cli.ClientFlags, so that a context or a variable cannot point it at a cluster that does real work.
func newBench() *cobra.Command {
	var f benchFlags
	c := &cobra.Command{
		Use:   "bench --server http://HOST:PORT [flags]",
		Short: "Benchmark a server that speaks Spark's REST protocol",
		Long: `Measures how fast a server handles submissions and status queries, and prints rates and latencies. At the end, it checks
that no acknowledged submission was lost. The submitted drivers cannot run, because their jar does not exist.

Use a cluster that does no real work; this command ignores contexts and $HA_DISPATCHER_* variables. Set
spark.mesos.maxDrivers and spark.mesos.retainedDrivers above the number of submissions. Otherwise, the cluster refuses
submissions once its queue is full, and forgets drivers soon after they fail.

The exit code is 1 if an acknowledged submission is missing, or if no request succeeded.`,
		Example: `  # Start a cluster that has room for all submissions
  ha-dispatcher dev --conf spark.mesos.maxDrivers=100000 \
    --conf spark.mesos.retainedDrivers=100000

  # Submit as fast as possible
  ha-dispatcher bench --server http://127.0.0.1:7077 --clients 64 --count 2000

  # Send 500 requests per second, most of them status queries
  ha-dispatcher bench --server http://127.0.0.1:7077 --mode mixed \
    --status-share 0.8 --duration 10s --rate 500`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("status-share") && f.cfg.Mode != loadgen.Mixed {
				c.PrintErrln("warning: --status-share has no effect without --mode mixed")
			}
			return f.run(c.Context(), c.ErrOrStderr())
		},
	}

	fl := c.Flags()
	fl.StringSliceVar(&f.cfg.Servers, "server", []string{"http://127.0.0.1:7077"},
		"base URLs or host:port; the clients are distributed over them, and switch to the next one when a connection breaks")
	fl.BoolVar(&f.cfg.AnyHost, "any-host", false, "allow servers that are not on this machine")
	fl.StringVar((*string)(&f.cfg.Mode), "mode", string(loadgen.Submit), "submit, status (which submits some drivers first) or mixed")
	fl.IntVar(&f.cfg.Clients, "clients", 8, "number of clients; 0 means 1")
	fl.IntVar(&f.cfg.Count, "count", 0, "number of requests; 0 or unset means 2000, or no limit if --duration is set")
	fl.DurationVar(&f.cfg.Duration, "duration", 0, "how long to run")
	fl.Float64Var(&f.cfg.Rate, "rate", 0, "total requests per second, at random times (default: as fast as possible)")
	fl.Uint64Var(&f.cfg.Seed, "seed", 1, "seed for the random times")
	fl.BoolVar(&f.cfg.CloseConnections, "close", false, "open a new connection for each request, as spark-submit does")
	fl.IntVar(&f.cfg.Properties, "properties", 25, "Spark properties per submission, at least 5; 0 means the default")
	fl.StringArrayVar(&f.conf, "conf", nil, "property KEY=VALUE for each submission")
	fl.BoolVar(&f.cfg.IdempotencyKeys, "idempotency-keys", false, "send an Idempotency-Key with each submission")
	fl.Float64Var(&f.cfg.StatusShare, "status-share", 0.5, "with --mode mixed: share of status queries")
	fl.BoolVar(&f.cfg.Stale, "stale", false, "accept statuses that may be outdated (consistency=stale)")
	fl.StringVar(&f.credentials.TokenFile, "token-file", "", "file with the token to authenticate with")
	fl.StringVar(&f.credentials.CAFile, "ca", "", "CA of the servers' certificates (PEM); implies HTTPS")
	fl.StringVar(&f.credentials.CertFile, "cert", "", "certificate to authenticate with (PEM)")
	fl.StringVar(&f.credentials.KeyFile, "key", "", "private key for --cert")
	fl.DurationVar(&f.cfg.Timeout, "timeout", 30*time.Second, "time limit for each request; 0 means the default")
	fl.BoolVar(&f.noVerify, "no-verify", false, "do not check the acknowledged submissions at the end")
	fl.BoolVar(&f.json, "json", false, "print the report as JSON")
	cli.GroupFlags(c, "Load", "mode", "status-share", "clients", "count", "duration", "rate", "seed")
	cli.GroupFlags(c, "Requests", "properties", "conf", "idempotency-keys", "stale", "close")
	cli.GroupFlags(c, "Report", "no-verify", "json")
	cli.GroupFlags(c, "The server", "server", "any-host", "token-file", "ca", "cert", "key", "timeout")
	return c
}

// benchFlags holds the flags of 'bench'. Most of them set a field of cfg directly.
type benchFlags struct {
	cfg            loadgen.Config
	conf           []string // --conf, which config turns into cfg.Extra
	credentials    cli.Credentials
	noVerify, json bool
}

// numStatusDrivers is how many drivers --mode status submits first, in order to have something to query.
const numStatusDrivers = 200

// run runs the benchmark, verifies that the acknowledged submissions exist, and prints the report.
func (f *benchFlags) run(ctx context.Context, stderr io.Writer) error {
	cfg, err := f.config()
	if err != nil {
		return err
	}
	if cfg.Mode == loadgen.Status {
		setup := cfg
		setup.Mode, setup.Count = loadgen.Submit, numStatusDrivers
		setup.Rate, setup.Duration = 0, 0 // as fast as possible, and without a time limit
		r, err := loadgen.Run(ctx, setup)
		if err != nil {
			return cli.UsageError("%v", err)
		}
		cfg.IDs = r.IDs
		if len(r.IDs) == 0 {
			return fmt.Errorf("no driver could be submitted for the status queries: %s", r.Submit.FirstError)
		}
	}
	r, err := loadgen.Run(ctx, cfg)
	if err != nil {
		return cli.UsageError("%v", err)
	}
	switch {
	case f.noVerify || len(r.IDs) == 0: // nothing to verify
	case ctx.Err() != nil:
		fmt.Fprintln(stderr, "warning: interrupted, so the acknowledged submissions were not checked")
	default:
		if r.Verified, err = loadgen.Verify(ctx, cfg, r.IDs); err != nil {
			return err
		}
	}
	if f.json {
		err = cli.PrintJSON(os.Stdout, r)
	} else {
		err = r.WriteTable(os.Stdout)
	}
	if err != nil {
		return err
	}
	return checkReport(r, stderr)
}

// config returns f.cfg with the fields that no flag sets directly, the default number of requests, and each server as a URL.
func (f *benchFlags) config() (cfg loadgen.Config, err error) {
	cfg = f.cfg
	if cfg.Count == 0 && cfg.Duration == 0 {
		cfg.Count = 2000
	}
	cfg.Extra = make(map[string]string)
	for _, kv := range f.conf {
		k, v, err := cli.SplitKeyValue("--conf", kv, "KEY=VALUE")
		if err != nil {
			return cfg, err
		}
		cfg.Extra[k] = v
	}
	if cfg.Token, cfg.TLS, err = f.credentials.Load(); err != nil {
		return cfg, err
	}
	scheme := "http://"
	if cfg.TLS != nil {
		scheme = "https://"
	}
	for i, server := range cfg.Servers {
		if _, _, err := net.SplitHostPort(server); err == nil && !strings.Contains(server, "/") {
			cfg.Servers[i] = scheme + server
		}
	}
	return cfg, nil
}

// checkReport returns an error if an acknowledged submission is missing, or if no request has succeeded. A full queue
// only gets a warning.
func checkReport(r *loadgen.Report, stderr io.Writer) error {
	succeeded := 0
	var firstError string
	for _, s := range []*loadgen.Stats{r.Submit, r.Status} {
		if s != nil {
			succeeded += s.OK
			firstError = cmp.Or(firstError, s.FirstError)
		}
	}
	switch {
	case r.Verified != nil && r.Verified.MayBeForgotten():
		return fmt.Errorf("%d of %d acknowledged submissions are missing, but the server may have forgotten them after they finished; "+
			"to check for losses, set its %s above %[2]d and run this again",
			r.Verified.Lost, r.Verified.Acknowledged, sparkconf.RetainedDrivers.Name)
	case r.Verified != nil && r.Verified.Lost > 0:
		return fmt.Errorf("%d of %d acknowledged submissions are lost", r.Verified.Lost, r.Verified.Acknowledged)
	case succeeded == 0:
		return fmt.Errorf("no request succeeded: %s",
			cmp.Or(firstError, "the benchmark ended before any was sent; raise --rate or --duration"))
	case refusal.QueueFull.Matches("", firstError): // Spark's protocol has no codes
		fmt.Fprintf(stderr, "warning: the queue was full; raise the server's %s\n", sparkconf.MaxDrivers.Name)
	}
	return nil
}
