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
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func newHealth() *cobra.Command {
	var cf cli.ClientFlags
	c := &cobra.Command{
		Use:   "health",
		Short: "Report whether the cluster accepts submissions, and how many nodes it can lose",
		Long: `Reports whether the cluster accepts submissions, how many nodes it can lose, and all problems. The exit code is:

  0  healthy
  1  something is wrong, but submissions are accepted
  3  submissions are refused

Some findings are reported but do not count as problems: a full queue, failed backups, deadlocked drivers, and
certificates or tokens that expire soon.`,
		Example: `  ha-dispatcher cluster health

  # In a script, wait until the cluster is healthy
  until ha-dispatcher cluster health; do sleep 1; done`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return withCluster(c.Context(), &cf, func(cl *client.Client) error { return health(c.Context(), cl, cf.JSON) })
		},
	}
	cf.Register(c)
	return cli.Lenient(c)
}

func health(ctx context.Context, c *client.Client, asJSON bool) error {
	cl, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	served := node.ViewOf(cl).CanServe() && serves(ctx, c)
	if served { // possibly by another node, with more current information
		if cl, err = c.Cluster(ctx); err != nil {
			return err
		}
	}
	if node.ViewOf(cl).AwaitSecondOpinion(ctx) {
		if cl, err = c.Cluster(ctx); err != nil {
			return err
		}
	}
	view := node.ViewOf(cl)
	if !served {
		view.NotReady = "it does not serve reads"
	}
	h := view.Health()
	problems, warnings := []string{}, append([]string{}, h.Warnings...) // [] in JSON, not null
	for _, m := range h.Troubled {
		if m.Healthy {
			problems = append(problems, m.ID+": "+m.Trouble())
		} else {
			problems = append(problems, fmt.Sprintf("%s is not healthy: %s%s", m.ID, cmp.Or(m.Problem, "no response"), lastContact(m)))
		}
	}
	if cl.Problem != "" { // its information about the others is outdated
		cl.Certificates = nil
	}
	for _, c := range cl.Certificates {
		switch {
		case hasExpired(c):
			problems = append(problems, c.Node+": "+c.Warning)
		case c.Warning != "":
			warnings = append(warnings, c.Node+": "+c.Warning)
		}
	}
	for _, k := range cl.ExpiringTokens {
		warnings = append(warnings, tokenWarning(k))
	}
	if h.NoMajority {
		h.Outage += "; if that is impossible, see 'ha-dispatcher cluster recover --help'"
	}
	if h.Outage != "" {
		problems = append(problems, h.Outage)
	}
	if cl.Framework.State != "SUBSCRIBED" && cl.Leader != "" && cl.Problem == "" {
		problems = append(problems, fmt.Sprintf("the framework is %s: %s", cl.Framework.State, cmp.Or(cl.Framework.Problem, "the leader's log says why")))
	}
	if asJSON {
		report := map[string]any{
			"leader": cl.Leader, "framework": cl.Framework, "voters": h.Voters, "healthyVoters": h.HealthyVoters, "canLose": h.CanLose,
			"problems": problems, "warnings": warnings,
			"queueFull": cl.QueueFull, "deadlocks": append([]api.Deadlock{}, cl.Deadlocks...),
		}
		if len(cl.Backups) > 0 {
			report["backups"] = cl.Backups
		}
		err = cli.PrintJSON(os.Stdout, report)
	} else {
		if cl.Problem == "" {
			fmt.Printf("leader %s, framework %s %s, %d of %d voters healthy, can lose %d\n",
				cmp.Or(cl.Leader, "unknown"), cl.Framework.ID, cl.Framework.State, h.HealthyVoters, h.Voters, h.CanLose)
		}
		for _, b := range cl.Backups {
			fmt.Println("latest backup:", cli.Plain(describeBackup(b)))
		}
		for _, p := range problems {
			fmt.Println("problem:", p)
		}
		for _, w := range warnings {
			fmt.Println("warning:", cli.Plain(w))
		}
		if cl.QueueFull != "" {
			fmt.Println("queue full:", cl.QueueFull)
		}
		for _, d := range cl.Deadlocks {
			fmt.Println(cli.Plain(wording.Deadlock(d)))
		}
	}
	switch {
	case err != nil:
		return err
	case h.Outage != "", cl.Framework.RefusesDrivers,
		cl.Framework.State == string(fsm.FrameworkRemoved): // older nodes don't report RefusesDrivers
		return cli.WithExitCode(cli.ExitUnavailable, errors.New("submissions are refused"))
	case len(problems) > 0:
		return cli.WithExitCode(cli.ExitFailed, nil)
	}
	return nil
}

// serves reports whether any server can forward requests to a leader that has a quorum.
func serves(ctx context.Context, c *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	_, err := c.List(ctx, client.ListOptions{Limit: 1})
	return !errors.Is(err, client.ErrUnavailable)
}

func lastContact(n nodeadmin.Member) string {
	if n.LastContact.IsZero() {
		return ""
	}
	return " (last contact " + n.LastContact.Local().Format(time.DateTime) + ")"
}

// describeBackup returns the line of 'cluster health' about a node's latest backup.
func describeBackup(b api.Backup) string {
	if b.Latest.IsZero() {
		return b.Node + ": none yet"
	}
	return fmt.Sprintf("%s: %s ago, %s", b.Node, max(0, time.Since(b.Latest)).Truncate(time.Second), b.File)
}

// tokenWarning says when a token expires, and what to do about it.
func tokenWarning(k api.ExpiringToken) string {
	when := "expires on "
	if k.Expired {
		when = "expired on "
	}
	when += k.Expires.UTC().Format("2006-01-02 15:04 UTC")
	if k.Name == "" {
		return "a token that is in use " + when + "; run this command with the operate role to see which"
	}
	return fmt.Sprintf("token %s is in use and %s: give its clients a new one from 'ha-dispatcher token create', and then revoke it", k.Name, when)
}

func newVerify() *cobra.Command {
	c := clusterCommand("verify", "Check that all nodes have the same state", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			if _, err := cl.Cluster(ctx); err != nil { // Verify would wait minutes for a server that hangs
				return err
			}
			v, err := cl.Verify(ctx)
			if errors.Is(err, client.ErrNotOffered) {
				return cli.WithExitCode(cli.ExitUnavailable, err)
			}
			if err != nil {
				return err
			}
			if err := cli.Show(asJSON, v, func(w io.Writer) { printVerification(w, v) }); err != nil {
				return err
			}
			return verificationError(v)
		})
	c.Long = `Checks that all nodes have the same state, by comparing checksums. It changes nothing and does not hold up submissions.
The leader also runs this check regularly, and 'cluster health' reports what any check has found. The exit code is:

  0  all nodes agree
  1  the states differ
  3  no difference was found, but some nodes are down, are catching up or run another release`
	c.Example = "  ha-dispatcher cluster verify"
	return c
}

func printVerification(w io.Writer, v *api.Verification) {
	nodeadmin.PrintVerification(w, verificationOf(v))
}

func verificationOf(v *api.Verification) raftstore.Verification {
	out := raftstore.Verification{Index: v.Index}
	for _, n := range v.Nodes {
		out.Members = append(out.Members, raftstore.MemberChecksum{
			ID: n.ID, Checksum: n.Checksum, Skipped: cli.Plain(n.Skipped), Differs: n.Differs,
		})
	}
	return out
}

// verificationError returns nil if all nodes agree.
func verificationError(v *api.Verification) error {
	differs, err := nodeadmin.CheckVerification(verificationOf(v), wording.StateDiffersAdvice)
	switch {
	case differs:
		return cli.WithExitCode(cli.ExitFailed, err)
	case err != nil:
		return cli.WithExitCode(cli.ExitUnavailable, err)
	}
	return nil
}
