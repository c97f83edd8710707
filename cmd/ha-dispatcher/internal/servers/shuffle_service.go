package servers

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

// shuffleFlags holds the flags of 'shuffle-service'.
type shuffleFlags struct {
	host, dataDir, logFormat, readyFile string
	port, webuiPort                     int
	verbose, allowUnauthenticated       bool
	properties                          cli.PropertyFlags
}

// newShuffleService returns the 'shuffle-service' command, which runs the server of package shuffle on an agent's host.
func newShuffleService() *cobra.Command {
	var f shuffleFlags
	c := &cobra.Command{
		Use:   "shuffle-service",
		Short: "Run the external shuffle service for this host",
		Long: `Serves the shuffle files of the executors on this host, so that executors can end without losing their work. It replaces
Spark's MesosExternalShuffleService and uses the same protocol. Applications need spark.shuffle.service.enabled=true.

The service needs Linux. It must run as the executors' user or as root, and see their local directories under the same
paths. To serve other machines, it needs spark.authenticate=true, unless you pass --allow-unauthenticated.
See docs/shuffle.md.`,
		Example: `  # On every agent host
  ha-dispatcher shuffle-service --data-dir /var/lib/ha-dispatcher-shuffle \
    --properties-file /etc/spark/shuffle.conf`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return f.run(c) },
	}
	f.register(c)
	cli.GroupFlags(c, "Network", "host", "port", "allow-unauthenticated")
	cli.GroupFlags(c, "Settings and data", "conf", "properties-file", "data-dir")
	cli.GroupFlags(c, "Monitoring", "webui-port", "log-format", "verbose", "ready-file")
	return c
}

func (f *shuffleFlags) register(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.host, "host", "", "address to listen on (default: all)")
	fl.IntVar(&f.port, "port", 7337, "port for executors and drivers; overrides spark.shuffle.service.port; 0 picks a free one")
	fl.IntVar(&f.webuiPort, "webui-port", 7338, "port of /healthz and /metrics; 0 picks a free one, -1 disables them")
	fl.StringVar(&f.dataDir, "data-dir", "ha-dispatcher-shuffle", "directory where registrations are stored")
	fl.StringVar(&f.properties.File, "properties-file", "", propertiesUsage)
	fl.StringArrayVar(&f.properties.Conf, "conf", nil, confUsage)
	fl.StringVar(&f.logFormat, "log-format", "text", "log format: text or json")
	fl.StringVar(&f.readyFile, "ready-file", "", "when the service is up, write its addresses to this file (JSON)")
	cli.Optional(fl, "ready-file")
	fl.BoolVar(&f.verbose, "verbose", false, "enable verbose logging")
	fl.BoolVar(&f.allowUnauthenticated, "allow-unauthenticated", false,
		"serve other machines without spark.authenticate; anyone can then read and delete shuffle files")
}

// config returns the service's configuration, from the Spark properties and the flags of c.
func (f *shuffleFlags) config(c *cobra.Command) (shuffle.Config, error) {
	props, err := f.properties.Load()
	if err != nil {
		return shuffle.Config{}, err
	}
	cfg, err := shuffle.FromProperties(props.Map())
	if err != nil {
		return cfg, cli.WithExitCode(cli.ExitUsage, err)
	}
	// An explicit --port overrides spark.shuffle.service.port, which overrides the flag's default.
	port := strconv.Itoa(f.port)
	if _, configured, err := net.SplitHostPort(cfg.Addr); err == nil && !c.Flags().Changed("port") {
		port = configured
	}
	cfg.Addr = net.JoinHostPort(f.host, port)
	cfg.DataDir, cfg.AllowUnauthenticated = f.dataDir, f.allowUnauthenticated
	if f.webuiPort >= 0 {
		cfg.HTTPAddr = net.JoinHostPort(f.host, strconv.Itoa(f.webuiPort))
	}
	return cfg, nil
}

// run starts the service, announces its addresses, and serves until the context of c is done.
func (f *shuffleFlags) run(c *cobra.Command) error {
	if err := checkLogFormat(f.logFormat); err != nil {
		return err
	}
	cfg, err := f.config(c)
	if err != nil {
		return err
	}
	log := openLog(c, f.verbose, f.logFormat)
	defer log.Flush()
	cfg.Log = slog.New(log)
	abortOnCrash()
	s, err := shuffle.New(cfg)
	if errors.Is(err, shuffle.ErrConfig) {
		return cli.WithExitCode(cli.ExitUsage, err)
	} else if err != nil {
		return err
	}
	addresses := map[string]any{"addr": s.Addr().String(), "pid": os.Getpid()}
	announcement := "shuffle service at " + s.Addr().String()
	if s.HTTPAddr() != nil {
		addresses["http"] = s.HTTPAddr().String()
		announcement += ", health and metrics at " + s.HTTPAddr().String()
	}
	if f.readyFile != "" {
		raw, _ := json.Marshal(addresses)
		if err := durable.WriteFile(f.readyFile, append(raw, '\n'), 0o600); err != nil {
			return errors.Join(err, s.Close())
		}
	}
	fmt.Printf("%s\nready\n", announcement)
	return errors.Join(s.Serve(c.Context()), s.Close())
}
