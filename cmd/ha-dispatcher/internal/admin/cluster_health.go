package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has 'cluster health'. It reports its result in the exit code as well, so that scripts can wait for it.

// newHealth returns the 'cluster health' command.
func newHealth() *cobra.Command {
	c := clusterCommand("health", "Report whether the cluster accepts submissions, and how many nodes it can lose", cobra.NoArgs,
		reportHealth)
	c.Long = `Reports whether the cluster accepts submissions and how many nodes it can lose, and lists any problems. The exit
code is:

  0  healthy
  1  something is wrong, but submissions are accepted
  3  submissions are refused, or a voter's memory is full

Some findings are reported but do not count as problems: a full queue, failed backups, deadlocked drivers, and
certificates or tokens that expire soon.`
	c.Example = `  ha-dispatcher cluster health

  # In a script, wait until the cluster is healthy
  until ha-dispatcher cluster health; do sleep 1; done`
	return c
}

// reportHealth prints the health of the cluster, and returns an error with the exit code that the help describes. A
// problem makes the command fail, but a warning does not.
func reportHealth(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
	cluster, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	// A node can know the leader and still be unable to reach it, so test that with a read.
	served := node.ViewOf(cluster).CanServe() && servesReads(ctx, cl)
	// Ask again. Another node may have served the read, and may have more current information.
	if served {
		if cluster, err = cl.Cluster(ctx); err != nil {
			return err
		}
	}

	view := node.ViewOf(cluster)
	if !served {
		view.NotReady = "it does not serve reads"
	}
	health := view.Health()
	if health.NoMajority {
		health.Outage += "; if that is impossible, see 'ha-dispatcher cluster recover --help'"
	}
	problems, warnings := healthFindings(cluster, health)
	if !asJSON {
		printHealth(cluster, health, problems, warnings)
	} else if err := printHealthJSON(cluster, health, problems, warnings); err != nil {
		return err
	}

	switch {
	case health.Outage != "", cluster.Framework.RefusesDrivers:
		return cli.WithExitCode(cli.ExitUnavailable, errors.New("submissions are refused"))
	case slices.ContainsFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.Voter && n.MemoryFull }):
		return cli.WithExitCode(cli.ExitUnavailable, errors.New("a voter's memory is full"))
	case len(problems) > 0:
		return cli.WithExitCode(cli.ExitFailed, nil) // the problems have been printed
	}
	return nil
}

// healthFindings returns a message for each problem and each warning of a cluster. Neither slice is nil, so that JSON
// has [] instead of null.
func healthFindings(cluster *api.Cluster, health nodeadmin.Health) (problems, warnings []string) {
	problems, warnings = []string{}, append([]string{}, health.Warnings...)
	for _, m := range health.Troubled {
		if m.Healthy {
			problems = append(problems, m.ID+": "+m.Trouble())
		} else {
			problems = append(problems, fmt.Sprintf("%s is not healthy: %s%s", m.ID, cmp.Or(m.Problem, "no response"), lastContactSuffix(m)))
		}
	}
	// A server that has a problem has only outdated information about the other nodes' certificates.
	if cluster.Problem == "" {
		for _, cert := range cluster.Certificates {
			switch {
			case hasExpired(cert):
				problems = append(problems, cert.Node+": "+cert.Warning)
			case cert.Warning != "":
				warnings = append(warnings, cert.Node+": "+cert.Warning)
			}
		}
	}
	for _, token := range cluster.ExpiringTokens {
		warnings = append(warnings, tokenWarning(token))
	}
	warnings = append(warnings, wording.AgentWarnings(cluster)...)
	if cluster.Paused != "" && !cluster.Framework.Retired {
		warnings = append(warnings, cluster.Paused)
	}
	if health.Outage != "" {
		problems = append(problems, health.Outage)
	}
	if cluster.Framework.State != "SUBSCRIBED" && cluster.Leader != "" && cluster.Problem == "" {
		problems = append(problems, fmt.Sprintf("the framework is %s: %s",
			cluster.Framework.State, cmp.Or(cluster.Framework.Problem, "the leader's log says why")))
	}
	return problems, warnings
}

// printHealthJSON prints the report of 'cluster health --json'.
func printHealthJSON(cluster *api.Cluster, h nodeadmin.Health, problems, warnings []string) error {
	report := map[string]any{
		"leader": cluster.Leader, "framework": cluster.Framework,
		"voters": h.Voters, "healthyVoters": h.HealthyVoters, "canLose": h.CanLose,
		"problems": problems, "warnings": warnings,
		"queueFull": cluster.QueueFull, "deadlocks": append([]api.Deadlock{}, cluster.Deadlocks...),
	}
	if len(cluster.Backups) > 0 {
		report["backups"] = cluster.Backups
	}
	return cli.PrintJSON(os.Stdout, report)
}

// printHealth prints the report of 'cluster health' as text: a summary, and then a line for each finding.
func printHealth(cluster *api.Cluster, h nodeadmin.Health, problems, warnings []string) {
	if cluster.Problem == "" {
		fmt.Printf("leader %s, framework %s %s, %d of %d voters healthy, can lose %d\n",
			cmp.Or(cluster.Leader, "unknown"), cluster.Framework.ID, cluster.Framework.State, h.HealthyVoters, h.Voters, h.CanLose)
	}
	for _, b := range cluster.Backups {
		fmt.Println("latest backup:", cli.Plain(describeBackup(b)))
	}
	for _, p := range problems {
		fmt.Println("problem:", cli.Plain(p))
	}
	for _, w := range warnings {
		fmt.Println("warning:", cli.Plain(w))
	}
	if cluster.QueueFull != "" {
		fmt.Println("queue full:", cluster.QueueFull)
	}
	for _, d := range cluster.Deadlocks {
		fmt.Println(cli.Plain(wording.Deadlock(d)))
	}
}

// servesReads reports whether any server can forward a read to a leader that has a quorum. Errors other than
// client.ErrUnavailable, such as a missing permission, count as success.
func servesReads(ctx context.Context, cl *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	_, err := cl.List(ctx, client.ListOptions{Limit: 1})
	return !errors.Is(err, client.ErrUnavailable)
}

// lastContactSuffix returns a suffix that says when a member was last heard from, or "" if that is unknown.
func lastContactSuffix(n nodeadmin.Member) string {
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

// tokenWarning says when a token that is in use expires, and what to do about it. The server names the token only to
// operators.
func tokenWarning(token api.ExpiringToken) string {
	when := "expires on "
	if token.Expired {
		when = "expired on "
	}
	when += token.Expires.UTC().Format("2006-01-02 15:04 UTC")
	if token.Name == "" {
		return "a token that is in use " + when + "; run this command with the operate role to see which"
	}
	return fmt.Sprintf("token %s is in use and %s: give its clients a new one from 'ha-dispatcher token renew', and then revoke it",
		token.Name, when)
}
