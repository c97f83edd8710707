package servers

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/configfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// readFile applies the file of --config, if there is one.
func (f *serveFlags) readFile(flags *pflag.FlagSet) (*configfile.File, error) {
	if f.configFile == "" {
		return nil, nil
	}
	return cli.ApplyConfigFile(f.configFile, flags, newServe())
}

// withPositions adds to an error the lines of the file that it concerns, and keeps its exit code. file may be nil.
func withPositions(file *configfile.File, err error) error {
	if file == nil {
		return err
	}
	return cli.WithExitCode(cli.ExitCode(err), errors.New(file.Annotate(err.Error())))
}

// config returns the node's configuration, or everything that is wrong with the
// flags.
func (f *serveFlags) config() (node.Config, error) {
	wrong := []error{f.checkMaster()}
	host, err := bareHost(f.host)
	if err != nil {
		wrong = append(wrong, err)
		host = "localhost" // so that the other flags can still be checked
	}
	public, err := publicHost(cmp.Or(f.publicHost, os.Getenv("SPARK_PUBLIC_DNS")), host)
	wrong = append(wrong, err, checkPort("--port", f.port), checkPort("--webui-port", f.webuiPort))
	if f.port > 0 && f.port == f.webuiPort {
		wrong = append(wrong, cli.UsageError("--webui-port %d: must differ from --port", f.webuiPort))
	}
	if f.sparkPort > 0 && (f.sparkPort == f.port || f.sparkPort == f.webuiPort) {
		wrong = append(wrong, cli.UsageError("--spark-port %d: must differ from --port and --webui-port", f.sparkPort))
	}
	if f.logFormat != "text" && f.logFormat != "json" {
		wrong = append(wrong, cli.UsageError("--log-format %s: must be text or json", f.logFormat))
	}
	spark, path, err := f.properties.Load()
	wrong = append(wrong, err)
	cfg := node.Config{
		ID: f.nodeID, DataDir: f.dataDir, RaftAddr: f.raftAddr, RaftAdvertise: f.raftAdvertise,
		RESTAddr:   net.JoinHostPort(host, strconv.Itoa(f.port)),
		WebUIAddr:  net.JoinHostPort(host, strconv.Itoa(f.webuiPort)),
		PublicHost: public,
		Master:     strings.TrimPrefix(f.master, "mesos://"), Name: f.name, Spark: spark, Version: f.version, Backends: f.backends,
		Logger: f.logger(),
	}
	if onWebPort, err := strconv.ParseBool(f.pprof); err == nil {
		cfg.Profiling = onWebPort
	} else {
		cfg.PprofAddr = f.pprof
	}
	if err := cli.JoinErrors(append(wrong, f.replication(&cfg, host), f.access(&cfg), f.backups.apply(&cfg))...); err != nil {
		return cfg, err
	}
	if f.verbose {
		f.print(spark, path)
	}
	return cfg, nil
}

// checkMaster accepts the masters that Spark accepts.
func (f *serveFlags) checkMaster() error {
	switch {
	case f.zk != "":
		return cli.UsageError("--zk is not used: the nodes replicate their state themselves. "+
			"Use --peers instead, the same on every node; to take over an existing dispatcher, use 'ha-dispatcher migrate --from-zookeeper %s'", f.zk)
	case f.master == "":
		return cli.UsageError("--master is required")
	case !strings.HasPrefix(f.master, "mesos://"):
		return cli.UsageError("--master %s: Cluster dispatcher only supports mesos (uri begins with mesos://)", f.master)
	}
	return nil
}

func (f *serveFlags) logger() *slog.Logger {
	level := slog.LevelInfo
	if f.verbose {
		level = slog.LevelDebug
	}
	return slog.New(logging.NewHandler(os.Stderr, level, f.logFormat == "json"))
}

func (f *serveFlags) print(conf sparkconf.Conf, properties string) {
	fmt.Fprintf(f.out, "Using host: %s\nUsing port: %d\nUsing webUiPort: %d\nFramework Name: %s\nUsing properties file: %s\nSpark Config properties set:\n",
		f.host, f.port, f.webuiPort, f.name, properties)
	redaction, err := sparkconf.Redaction(conf)
	if err != nil { // the node will reject it at startup
		redaction = redact.DefaultPattern
	}
	for k, v := range conf.All() {
		fmt.Fprintf(f.out, "(%s,%s)\n", k, redact.Value(redaction, k, v))
	}
}
