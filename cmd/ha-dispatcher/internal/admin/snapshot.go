package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// newSnapshot returns the 'cluster snapshot' command, whose subcommands save, inspect and restore backups.
func newSnapshot() *cobra.Command {
	c := &cobra.Command{Use: "snapshot", Short: "Back up and restore the state of the cluster"}
	c.AddCommand(newSnapshotSave(), newSnapshotInspect(), newSnapshotRestore())
	return c
}

// newSnapshotSave returns the 'cluster snapshot save' command. With --offline, it reads the data directory of a stopped
// node instead of asking a server.
func newSnapshotSave() *cobra.Command {
	var cf cli.ClientFlags
	var offlineDir, keyFile string
	var withFiles bool
	c := &cobra.Command{
		Use:   "save FILE",
		Short: "Save the state to a file, which contains the secrets of submissions",
		Long: `Saves a backup of the cluster's state, with the uploaded files that schedules and unfinished jobs need. Keep the file safe,
because it contains the secrets of submissions. It is encrypted if the leader runs with --encryption-key-file.

If FILE exists, it must be a backup. The command overwrites an earlier backup of the same cluster. If the existing backup
may have data that the new one lacks, the command renames the existing file instead, and prints the new name.`,
		Example: "  ha-dispatcher cluster snapshot save backup.snap",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			files := backupFiles(c, keyFile)
			files.WithFiles = withFiles
			if offlineDir != "" {
				return nodeadmin.WithKeyAdvice(nodeadmin.Stopped{Files: files, DataDir: offlineDir}.Backup(args[0]))
			}
			conn, err := connect(&cf)
			if err != nil {
				return err
			}
			return conn.Backup(c.Context(), files, args[0])
		},
	}

	cf.RegisterWithoutJSON(c)
	c.Flags().BoolVar(&withFiles, "with-files", false, "include all uploaded files, also those that only ended jobs have used")
	c.Flags().StringVar(&offlineDir, "offline", "", "read the data directory of this stopped node instead of asking a server")
	registerKeyFile(c, &keyFile)
	return c
}

// newSnapshotInspect returns the 'cluster snapshot inspect' command, which needs no server.
func newSnapshotInspect() *cobra.Command {
	var asJSON bool
	var keyFile string
	c := &cobra.Command{
		Use:     "inspect FILE",
		Short:   "Check a backup and show what it contains",
		Example: "  ha-dispatcher cluster snapshot inspect backup.snap",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			summary := new(backupSummary)
			switch err := summary.read(f, keyFile); {
			case err != nil:
				return nodeadmin.WithKeyAdvice(fmt.Errorf("%s: %w", args[0], err))
			case asJSON:
				return cli.PrintJSON(os.Stdout, summary)
			}
			summary.print(os.Stdout)
			return nil
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	registerKeyFile(c, &keyFile)
	return c
}

// newSnapshotRestore returns the 'cluster snapshot restore' command. It reads the file twice: first to check it and
// show what it contains, and then to send it to the leader.
func newSnapshotRestore() *cobra.Command {
	var cf cli.ClientFlags
	var yes, discard, drill, allowUnpaused bool
	var keyFile string
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the state with a backup",
		Long: `Replaces the cluster's state with a backup. Running drivers continue, and the cluster is paused until you run 'cluster
resume'. Resuming starts the backup's waiting drivers, and kills the drivers that were submitted after the backup. It spares
those with a --run-name that this cluster is running. Follow 'After going back in time' in docs/runbooks.md.

The command first saves the present state in a hidden file next to FILE, and prints that file's name. If the cluster is empty,
nothing is saved.

Without --yes or --drill, the command only shows what the file contains. If the file is encrypted and the leader does not have the
key, add --encryption-key-file. A cluster that has drivers or applications refuses a backup from another cluster.

If the cluster that the backup came from is still connected to Mesos, the restored cluster does not connect, and 'cluster health' says so.
To check that a backup works, follow 'Test a backup' in docs/runbooks.md.`,
		Example: `  # Check the backup's cluster and time, and then restore it
  ha-dispatcher cluster snapshot inspect backup.snap
  ha-dispatcher cluster snapshot restore backup.snap --yes`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			summary := new(backupSummary)
			backup, err := backupFiles(c, keyFile).Open(args[0], summary.read)
			if err != nil {
				return nodeadmin.WithKeyAdvice(err)
			}
			defer backup.Close()
			// lostAfter names the point after which submissions are lost. A sealed backup is encrypted, and could
			// not be read.
			lostAfter := "the backup"
			if backup.Sealed {
				fmt.Fprintf(os.Stderr, "%s is encrypted; use --%s to see what it contains\n", args[0], keyFileFlag)
			} else {
				summary.print(os.Stderr)
				lostAfter = summary.LastChange.Format(time.DateTime)
			}
			risk := "this replaces the state of the whole cluster, and once it resumes, kills the drivers submitted after " + lostAfter +
				", except named runs that this cluster is running"
			if err := nodeadmin.Confirm(yes || drill, risk); err != nil {
				return err
			}
			conn, err := connectToOneCluster(c.Context(), &cf, func(r []nodeadmin.Response) error { return r[0].CheckServes() })
			if err == nil && drill {
				err = withClient(conn, func(cl *client.Client) error { return prepareDrill(c.Context(), cl) })
			}
			if err == nil {
				conn.AllowUnpaused = allowUnpaused || drill
				err = conn.Restore(c.Context(), backup, discard || drill)
			}
			if err == nil && !drill {
				warnIfIdle(c.Context(), conn)
			}
			return err
		},
	}

	cf.RegisterWithoutJSON(c)
	c.Flags().BoolVar(&yes, "yes", false, nodeadmin.Restore.Consent)
	c.Flags().BoolVar(&drill, "drill", false, "only test the backup, on a spare node that then does not connect to Mesos")
	c.Flags().BoolVar(&allowUnpaused, nodeadmin.AllowUnpausedFlag, false, nodeadmin.AllowUnpausedHelp)
	c.Flags().BoolVar(&discard, nodeadmin.DiscardFlag, false, nodeadmin.DiscardHelp)
	registerKeyFile(c, &keyFile)
	return c
}

// warnIfIdle tells the operator that the restored cluster is paused, or is retired and so stays away from Mesos.
// It ignores errors, because the restore has already succeeded.
func warnIfIdle(ctx context.Context, conn nodeadmin.Command) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if responses, err := conn.Await(ctx, nil); err == nil {
		if c := responses[0].Status.(*status); c.Framework.Retired {
			fmt.Fprintln(conn.Messages, "warning:", cli.Plain(c.Framework.Problem))
		} else if c.Paused != "" {
			fmt.Fprintln(conn.Messages, "warning:", cli.Plain(c.Paused))
		}
	}
}

// prepareDrill checks that the cluster is a single spare node that has never connected to Mesos, and retires it. The
// retirement outlasts the restore, so the restored copy cannot take the framework from the real cluster.
func prepareDrill(ctx context.Context, cl *client.Client) error {
	// Wait until the node serves reads, because one that is still starting looks unused.
	if _, err := cl.List(ctx, client.ListOptions{Limit: 1}); err != nil {
		return err
	}
	c, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	singleWorkingNode := c.Problem == "" && c.Leader != "" && len(c.Nodes) <= 1
	unused := c.Framework.Master == "" && c.Framework.RefusesDrivers
	if !singleWorkingNode || !unused {
		return errors.New(`--drill needs a single spare node that has never connected to Mesos; nothing has changed. ` +
			`Check --server, and follow "Test a backup" in docs/runbooks.md`)
	}
	_, err = cl.Retire(ctx, false)
	return err
}

// backupSummary describes the contents of a backup. Its JSON form is the output of 'cluster snapshot inspect --json'.
type backupSummary struct {
	Cluster      string    `json:"cluster,omitempty"`
	LastChange   time.Time `json:"last_change"`
	Index        uint64    `json:"index"` // the last log entry that the backup reflects
	Version      uint32    `json:"version"`
	Framework    string    `json:"framework,omitempty"`
	Waiting      int       `json:"waiting"`
	Running      int       `json:"running"`
	Retrying     int       `json:"retrying"`
	Finished     int       `json:"finished"`
	Applications int       `json:"applications"`
	Files        int       `json:"files,omitempty"`         // uploaded files that the backup includes
	FilesOmitted int       `json:"files_omitted,omitempty"` // uploaded files that it lacks
}

// read reads a whole backup from f, which checks its integrity, and fills in s.
func (s *backupSummary) read(f io.Reader, keyFile string) error {
	meta, state, err := node.ReadBackup(f, keyFile)
	if err != nil {
		return err
	}
	driverCounts := state.Counts()
	*s = backupSummary{
		Cluster: meta.Cluster, LastChange: time.UnixMilli(state.TimeMs()), Index: meta.Index, Version: max(meta.Version, 1),
		Framework: state.Framework().ID, Waiting: driverCounts.Waiting, Running: driverCounts.Active, Retrying: driverCounts.Retrying,
		Finished: driverCounts.Finished,
	}
	for range state.Apps {
		s.Applications++
	}
	s.Files, s.FilesOmitted = meta.Contents.Files, meta.Contents.Omitted+meta.Contents.Unneeded
	return nil
}

// print writes s as aligned text. The line about uploads appears only if the cluster had any.
func (s *backupSummary) print(w io.Writer) {
	fmt.Fprintf(w, "cluster       %s\nlast change   %s (log entry %d)\nframework     %s\n",
		cmp.Or(s.Cluster, "-"), s.LastChange.Format(time.DateTime), s.Index, cmp.Or(s.Framework, "-"))
	fmt.Fprintf(w, "drivers       %d waiting, %d running, %d between attempts, %d finished\napplications  %d\n",
		s.Waiting, s.Running, s.Retrying, s.Finished, s.Applications)
	if s.Files+s.FilesOmitted > 0 {
		fmt.Fprintf(w, "uploads       %d included, %d not included\n", s.Files, s.FilesOmitted)
	}
}
