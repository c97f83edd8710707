package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// newDev returns the 'dev' command, which runs a cluster and a small Mesos as child processes.
func newDev() *cobra.Command {
	var options devcluster.Options
	var backends bool
	c := &cobra.Command{
		Use:   "dev",
		Short: "Run a complete cluster on this machine: three nodes and a small Mesos",
		Long: `Starts a cluster for trying things out, with a small Mesos and three nodes. Each is a separate process that only this
machine can reach. When the cluster is up, the command prints "ready" and writes the addresses to dev.json in the data
directory. Press Ctrl-C to stop everything.

Try killing a node: the others keep running, and this command prints how to restart it.

Spark drivers get their executors from the nodes, unless you set spark.mesos.dispatcher.driverMaster. With --mesos or
--properties-file, this is not the default: to get executors from the nodes, set that property to spark+mesos://.`,
		Example: `  ha-dispatcher dev

  # Have more room, and keep the data for the next time
  ha-dispatcher dev --agents 4 --resources 'cpus:8;mem:16384' --data-dir data`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			// master is the Spark master of the submitted drivers. Without backends, they run their tasks themselves.
			master := "spark+mesos://"
			if !backends {
				options.NodeArgs = append(options.NodeArgs, "--backends=false")
				master = "local[2]"
			}
			// Use the longer timeouts. All nodes share one disk, so replacing a slow leader would gain nothing.
			options.NodeArgs = append(options.NodeArgs, "--profile", "wan")
			// Leave the master alone for a real Mesos, which may come with libmesos. The default goes first, so that
			// the user's --conf overrides it.
			if options.MesosURL == "" && options.PropertiesFile == "" {
				options.Conf = append([]string{sparkconf.DriverMaster.Name + "=" + master}, options.Conf...)
			}
			if options.DataDir == "" {
				dir, err := os.MkdirTemp("", "ha-dispatcher-dev-")
				if err != nil {
					return err
				}
				defer os.RemoveAll(dir)
				options.DataDir = dir
			}
			return runDev(c.Context(), options, backends)
		},
	}

	fl := c.Flags()
	fl.IntVar(&options.Nodes, "nodes", 3, "number of nodes")
	fl.IntVar(&options.Agents, "agents", 2, "number of agents in the small Mesos")
	fl.IntVar(&options.Port, "port", 7077, "REST port of the first node, which uses the next port for Raft; each additional node adds 10")
	fl.IntVar(&options.WebUIPort, "webui-port", 8081, "web UI port of the first node; each additional node adds 10")
	fl.StringVar(&options.DataDir, "data-dir", "", "directory for all data (default: a temporary one, removed at the end)")
	fl.StringVar(&options.MesosURL, "mesos", "", "URL of a Mesos to use instead of the small one")
	fl.IntVar(&options.MesosPort, "mesos-port", 0, "port of the small Mesos; 0 picks a free one")
	fl.StringVar(&options.Resources, "resources", "", "resources of each agent, such as 'cpus:4;mem:4096'")
	fl.StringVar(&options.Attributes, "attributes", "", "attributes of each agent, such as 'rack:a'")
	fl.StringArrayVar(&options.Conf, "conf", nil, "property KEY=VALUE for the nodes")
	fl.BoolVar(&backends, "backends", true, "run executors for applications in client or cluster mode")
	fl.StringVar(&options.PropertiesFile, "properties-file", "", "file of spark.* properties for the nodes")
	cli.GroupFlags(c, "Nodes", "nodes", "port", "webui-port", "data-dir", "conf", "properties-file", "backends")
	cli.GroupFlags(c, "Mesos", "agents", "resources", "attributes", "mesos-port", "mesos")
	return c
}

// serverList returns the value of --server for these nodes.
func serverList(nodes []devcluster.NodeInfo) string {
	var hosts []string
	for _, n := range nodes {
		hosts = append(hosts, strings.TrimPrefix(n.REST, "http://"))
	}
	return strings.Join(hosts, ",")
}

// lockDataDir creates the directory, and keeps another dev command from using it until the returned file is closed.
func lockDataDir(path string) (*os.File, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	// Any other error means that the file system cannot lock directories. The nodes still lock their own data.
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		dir.Close()
		return nil, fmt.Errorf("another 'ha-dispatcher dev' is running in %s; stop it, or choose another --data-dir", path)
	}
	return dir, nil
}

// runDev starts the cluster, prints its addresses, and runs it until ctx is done. backends is the value of --backends.
func runDev(ctx context.Context, o devcluster.Options, backends bool) error {
	lock, err := lockDataDir(o.DataDir)
	if err != nil {
		return err
	}
	defer lock.Close()
	fmt.Fprintln(os.Stderr, "starting a cluster on this machine …")
	startCtx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cluster, err := devcluster.Start(startCtx, o)
	if err != nil {
		return err
	}
	defer cluster.Close()
	info := cluster.Info()
	fmt.Printf("mesos      %s\n", info.Mesos.URL)
	for _, n := range info.Nodes {
		fmt.Printf("node %-5s rest %s  pages %s  pid %d\n", n.ID, n.REST, n.WebUI, n.PID)
	}
	if backends {
		fmt.Printf("for a shell with executors, run: %s spark --server %s pyspark\n", os.Args[0], serverList(info.Nodes))
	}
	fmt.Println("ready")
	return watchDev(ctx, cluster)
}

// watchDev reports each process of the cluster that exits, and restarts the stopped nodes on SIGUSR1, until ctx is
// done.
func watchDev(ctx context.Context, cluster *devcluster.Cluster) error {
	restart := make(chan os.Signal, 1)
	signal.Notify(restart, syscall.SIGUSR1)
	defer signal.Stop(restart)
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	var reported []string // the processes whose exit the user has been told about
	for {
		select {
		case <-ctx.Done():
			fmt.Fprintln(os.Stderr, "stopping …")
			return nil
		case <-restart:
			started, err := cluster.Restart()
			if err != nil {
				return err
			}
			for _, n := range started {
				fmt.Fprintf(os.Stderr, "%s starts again, with pid %d\n", n.ID, n.PID)
			}
			reported = nil
		case <-ticker.C:
		}
		ended := cluster.Ended()
		for _, name := range ended {
			if slices.Contains(reported, name) {
				continue
			}
			advice := fmt.Sprintf("to start it again, run: kill -USR1 %d", os.Getpid())
			if name == "mesos" {
				advice = "stop this command, and run it again"
			}
			fmt.Fprintf(os.Stderr, "%s has ended; its log is %s\n%s\n", name, cluster.LogFile(name), advice)
		}
		reported = ended
	}
}
