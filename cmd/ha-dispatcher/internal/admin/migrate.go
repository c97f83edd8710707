package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper/zkmigrate"
)

// 'migrate' takes over the framework and the drivers of Spark's own dispatcher, or prepares the way back with
// --rollback. Package zkmigrate does the work. This file turns the flags into its options and prints its reports, and
// migrate_mesos.go connects it to the Mesos master.

// migrateFlags holds the flags of 'migrate'.
type migrateFlags struct {
	client                     cli.ClientFlags
	zooKeeperURL, zooKeeperDir string // --from-zookeeper and --zk-dir
	mesos                      migrateMesosFlags
	quarantineFile             string
	dryRun                     bool
	rollback                   bool
	force                      bool
	retire                     bool
	submissionsDir             string // --save-submissions
}

// newMigrate returns the 'migrate' command.
func newMigrate() *cobra.Command {
	var f migrateFlags
	c := &cobra.Command{
		Use:   "migrate --from-zookeeper zk://HOST:2181[,…][/CHROOT]",
		Short: "Migrate the framework and drivers of Spark's dispatcher",
		Long: `Migrates from Spark's dispatcher to a new cluster, while the drivers keep running. The command copies the state that
the old dispatcher keeps in ZooKeeper (spark.deploy.recoveryMode=ZOOKEEPER), and changes nothing there.

First start the nodes with --conf spark.mesos.dispatcher.awaitMigration=true, and stop the old dispatcher. You can safely
repeat the command. It fails if the old dispatcher has changed its drivers in ZooKeeper since they were imported.

To go back with --rollback, follow the steps in docs/migration.md. A rollback retires this cluster: it refuses
submissions and stays disconnected from Mesos.`,
		Example: `  # See what would be copied
  ha-dispatcher migrate --dry-run --from-zookeeper zk://zk1:2181,zk2:2181 \
    --mesos zk://zk1,zk2/mesos --server http://node1:7077

  # Stop the old dispatcher, and then copy its state
  ha-dispatcher migrate --from-zookeeper zk://zk1:2181,zk2:2181 \
    --mesos zk://zk1,zk2/mesos --server http://node1:7077`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return f.run(c.Context()) },
	}

	f.client.Register(c)
	fl := c.Flags()
	fl.StringVar(&f.zooKeeperURL, "from-zookeeper", "",
		"zk://[USER:PASSWORD@]HOST:PORT[,…][/CHROOT] of the old dispatcher (spark.deploy.zookeeper.url)")
	fl.StringVar(&f.zooKeeperDir, "zk-dir", zkmigrate.DefaultDir, "directory in ZooKeeper (spark.deploy.zookeeper.dir)")
	f.mesos.register(fl)
	fl.StringVar(&f.quarantineFile, "quarantine", "",
		"skip drivers that cannot be migrated, and save them to this file (JSON; may contain secrets)")
	fl.BoolVar(&f.dryRun, "dry-run", false, "change nothing")
	fl.BoolVar(&f.rollback, "rollback", false,
		"print the zkCli.sh delete commands that let the old dispatcher resume, and list the drivers that it won't know about")
	fl.BoolVar(&f.force, "force", false, "continue even if the old dispatcher seems to be running")
	fl.BoolVar(&f.retire, "retire", false, "with --rollback, retire the cluster even if it is connected to Mesos")
	fl.StringVar(&f.submissionsDir, "save-submissions", "", "with --rollback, "+
		"directory in which to save the submissions that you must repeat")
	cli.GroupFlags(c, "The old dispatcher", "from-zookeeper", "zk-dir", "mesos", "conf", "properties-file")
	cli.GroupFlags(c, "Migrating", "dry-run", "quarantine", "force", "json")
	cli.GroupFlags(c, "Going back", "rollback", "retire", "save-submissions")
	return c
}

// run validates the flags, and performs the migration or the rollback.
func (f *migrateFlags) run(ctx context.Context) error {
	if f.zooKeeperURL == "" {
		return cli.UsageError("--from-zookeeper is required: spark.deploy.zookeeper.url of the old dispatcher, with zk:// in front")
	}
	if (f.retire || f.submissionsDir != "") && !f.rollback {
		return cli.UsageError("--retire and --save-submissions need --rollback")
	}
	source, err := zkmigrate.ParseSource(f.zooKeeperURL, f.zooKeeperDir)
	if err != nil {
		return cli.UsageError("--from-zookeeper: %v", err)
	}
	o := zkmigrate.Options{
		Source: source, DryRun: f.dryRun, Force: f.force, Quarantine: f.quarantineFile, Progress: progressTo(os.Stderr),
	}
	if o.Mesos, err = f.mesos.frameworkLookup(); err != nil {
		return err
	}
	return cli.WithClient(&f.client, func(cl *client.Client) error {
		if f.rollback {
			return f.printRollback(ctx, o, cl)
		}
		report, err := zkmigrate.Run(ctx, o, zkmigrate.Nodes{Client: cl})
		if err == nil && !report.Already {
			// This request only serves a warning, so its failure must not fail the migration.
			if c, err := cl.Cluster(ctx); err == nil {
				report.Caveats = append(report.Caveats, f.mesos.masterCaveats(c.ConfiguredMaster)...)
			}
		}
		printReport := func() error { return report.WriteText(os.Stdout) }
		if f.client.JSON {
			printReport = func() error { return cli.PrintJSON(os.Stdout, report) }
		}
		// Print the report even after an error, provided that the old dispatcher's framework was found.
		if report.FrameworkID != "" {
			err = errors.Join(err, printReport())
		}
		for _, d := range report.Caveats {
			fmt.Fprintln(os.Stderr, "warning:", cli.Plain(d.Message))
		}
		if errors.Is(err, zkmigrate.ErrQuarantine) {
			err = fmt.Errorf("%w. Fix the listed problems (to declare a queue, use --conf spark.mesos.dispatcher.queue.NAME=PRIORITY "+
				"on every node), or use --quarantine FILE to continue without them", err)
		}
		return err
	})
}

// progressTo returns a function for zkmigrate.Options.Progress that writes to w at most once a second, so a short step
// prints nothing. A call with done == 0 announces a wait, and is always printed.
func progressTo(w io.Writer) func(step string, done, total int) {
	var currentStep string
	var lastPrinted time.Time
	return func(step string, done, total int) {
		if done > 0 && step != currentStep {
			currentStep, lastPrinted = step, time.Now()
		}
		if done > 0 && time.Since(lastPrinted) < time.Second {
			return
		}
		lastPrinted = time.Now()
		fmt.Fprintf(w, "%d of %d drivers %s\n", done, total, step)
	}
}

// printRollback plans a rollback and prints it. Standard output gets only the commands for zkCli.sh, or the JSON, so
// that it can be piped. The notes for the operator go to standard error.
func (f *migrateFlags) printRollback(ctx context.Context, o zkmigrate.Options, cl *client.Client) error {
	o.MasterOf = f.masterOf
	o.Retire = f.retire
	o.Submissions = f.submissionsDir
	r, err := zkmigrate.PlanRollback(ctx, o, zkmigrate.Nodes{Client: cl})
	if err != nil {
		return err
	}
	if f.client.JSON {
		return errors.Join(cli.PrintJSON(os.Stdout, r), r.WriteNotes(os.Stderr))
	}
	return errors.Join(r.WriteCommands(os.Stdout), r.WriteNotes(os.Stderr))
}

// masterOf asks one member for its --master, with the command's credentials. It is meant for
// zkmigrate.Options.MasterOf.
func (f *migrateFlags) masterOf(ctx context.Context, member api.ClusterNode) (master string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	direct, err := f.client.Config()
	if err != nil {
		return "", err
	}
	direct.Servers = []string{member.REST}
	err = cli.WithConfig(direct, func(cl *client.Client) error {
		c, err := cl.Cluster(ctx)
		if err == nil {
			master = c.ConfiguredMaster
		}
		return err
	})
	return master, err
}
