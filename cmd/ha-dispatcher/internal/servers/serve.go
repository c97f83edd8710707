package servers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// newServe returns the 'serve' command, which runs a node. It stands in for Spark's MesosClusterDispatcher, so it
// accepts the same options, and reports mistakes in them in the same words.
func newServe() *cobra.Command {
	var f serveFlags
	c := &cobra.Command{
		Use:   "serve --master mesos://HOST:PORT [flags]",
		Short: "Run a node",
		Long: `Runs a node of the cluster. Spark's flags work as in MesosClusterDispatcher.

For three nodes on three hosts, give each its own --node-id, and all of them the same --peers. A single node needs neither.`,
		Example: `  # Run a single node that only this machine can reach
  ha-dispatcher serve --master mesos://m1:5050 --data-dir /var/lib/ha-dispatcher

  # Read the flags from a file
  ha-dispatcher serve --config /etc/ha-dispatcher/ha-dispatcher.conf

  # Run the first of three nodes, with files from 'tls create'
  ha-dispatcher serve --master mesos://m1:5050 --node-id n1 --host h1 \
    --data-dir /var/lib/ha-dispatcher --auth-tokens tokens \
    --peers n1=h1:7177,n2=h2:7177,n3=h3:7177 \
    --raft-cert node.pem --raft-key node.key --raft-ca ca.pem \
    --rest-cert node.pem --rest-key node.key \
    --webui-cert node.pem --webui-key node.key \
    --conf spark.mesos.dispatcher.taskUser=spark`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return failWithUsage(c, fmt.Errorf("Unrecognized option: '%s'", args[0]))
			}
			return nil
		},
		RunE: func(c *cobra.Command, _ []string) error {
			// The node logs its warnings itself.
			cfg, err := f.load(c, slog.New(slog.DiscardHandler), false)
			if err != nil && f.configFile == "" && f.master == "" && f.zk == "" {
				return failWithUsage(c, err)
			}
			log := openLog(c, f.verbose, f.logFormat)
			defer log.Flush()
			if err != nil {
				return err
			}
			if f.verbose {
				f.printSettings(log, cfg.Spark)
			}
			cfg.Logger = slog.New(log)
			return f.run(c.Context(), cfg)
		},
	}
	f.register(c)
	c.SetUsageFunc(serveUsage)
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return failWithUsage(c, errors.New(cli.FlagErrorText(err))) })
	groupServeFlags(c)
	return c
}

// run starts a node, and runs it until ctx is done or the node stops by itself.
func (f *serveFlags) run(ctx context.Context, cfg node.Config) error {
	abortOnCrash()
	tuneGC()
	for _, w := range cfg.Exposed() {
		cfg.Logger.Warn(w)
	}
	n, err := node.Start(ctx, cfg)
	if err != nil {
		return f.withAdvice(err)
	}
	cfg.Logger.Info("serving", "rest", n.RESTURL(), "spark", n.SparkURL(), "webui", n.WebURL(), "pprof", n.PprofURL(),
		"raft", cfg.RaftAddr, "version", cfg.Version)
	if f.readyFile != "" {
		if err := writeReady(f.readyFile, n); err != nil {
			return errors.Join(err, n.Close(context.Background()))
		}
	}
	select {
	case <-ctx.Done():
	case <-n.Done():
	}
	cfg.Logger.Info("stopping")
	// ctx may be done already, so it cannot be used for a graceful shutdown.
	return errors.Join(f.withAdvice(n.Err()), n.Close(context.Background()))
}

// withAdvice adds advice to an error about files that are damaged, need a key, or belong to a cluster that a recovery
// has replaced. It returns any other error, or nil, unchanged.
func (f *serveFlags) withAdvice(err error) error {
	if errors.Is(err, raftstore.ErrReplaced) {
		return fmt.Errorf("%w\nSee 'If an old node returns' in docs/runbooks.md; to undo the recovery, stop the recovered cluster and run "+
			"'ha-dispatcher cluster revive --offline %s --yes'", err, f.dataDir)
	}
	if _, damaged := errors.AsType[*raftstore.DamagedError](err); !damaged {
		return nodeadmin.WithKeyAdvice(err)
	}
	return fmt.Errorf("%w\nWhile the other nodes have a leader, run 'ha-dispatcher cluster repair --offline %s --node-id %s' "+
		"and start this node again: it will copy the data of the others\n"+
		"If no other node has the data, see 'If the last copy is damaged' in docs/runbooks.md", err, f.dataDir, f.nodeID)
}

// writeReady writes the file of --ready-file, which tells the process that started this one where the node listens.
func writeReady(path string, n *node.Node) error {
	text := fmt.Sprintf(`{"id":%q,"pid":%d,"rest":%q,"spark":%q,"webui":%q,"pprof":%q,"at":%q}`+"\n",
		n.ID(), os.Getpid(), n.RESTURL(), n.SparkURL(), n.WebURL(), n.PprofURL(), time.Now().Format(time.RFC3339Nano))
	return durable.WriteFile(path, []byte(text), 0o600)
}

// serveUsage prints the usage of 'serve', starting with the same line as Spark's MesosClusterDispatcher.
func serveUsage(c *cobra.Command) error {
	return cli.WriteUsage(c, "Usage: MesosClusterDispatcher [options]\n  here: "+c.UseLine()+"\n")
}

// failWithUsage prints the usage, as Spark does, and returns err as a usage error, which cli.Run then prints below it.
func failWithUsage(c *cobra.Command, err error) error {
	c.PrintErrln(c.UsageString())
	return cli.UsageError("%w", err)
}
