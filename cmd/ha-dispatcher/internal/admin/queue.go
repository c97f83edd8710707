package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// newQueue returns the 'queue' command. Its subcommands that change a queue all set a part of the queue's quota; see
// quota.go.
func newQueue() *cobra.Command {
	c := &cobra.Command{Use: "queue", Short: "List, limit, restrict and pause driver queues"}
	c.AddCommand(newQueueList(), newLimit("queue"), newQueueAllow(), newQueueWebhook(),
		newQueuePause("pause", "Stop launching drivers from a queue", true),
		newQueuePause("resume", "Resume launching drivers from a queue", false))
	return c
}

// newQueuePause returns the 'queue pause' command if paused is set, and otherwise 'queue resume'. verb is the command's
// name.
func newQueuePause(verb, short string, paused bool) *cobra.Command {
	var note string
	c := cli.ClientCommand(verb+" NAME", short, cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			return setQuota(ctx, cl, api.QuotaChange{Queue: args[0], Paused: &paused, Note: note}, asJSON)
		})
	c.Example = "  ha-dispatcher queue " + verb + " etl"
	if paused {
		c.Example += " --note 'the database is down until noon'"
		c.Flags().StringVar(&note, "note", "", "reason to show to users whose drivers are waiting")
		cli.Optional(c.Flags(), "note")
	}
	return c
}

// newQueueList returns the 'queue list' command.
func newQueueList() *cobra.Command {
	var cf cli.ClientFlags
	var shares bool
	c := cf.Command("list", "List the queues, highest priority first", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Queues(ctx)
			if err != nil {
				return err
			}
			if shares {
				return printShares(ctx, cl, list, asJSON)
			}
			if asJSON {
				return cli.PrintJSON(os.Stdout, list.Queues)
			}
			err = printQueues(list.Queues)
			for _, q := range list.Queues {
				if q.OutsideQueues != nil {
					fmt.Fprintln(os.Stderr, query.DescribeOutsideQueues(q.OutsideQueues))
				}
			}
			return err
		})
	c.Aliases = []string{"ls"}
	c.Long = `Lists the queues, with their numbers of drivers, the resources that they use, and their limits. Drivers are launched by
priority, and then in the order in which they were submitted. HELD counts the drivers that wait because the queue is
paused or has reached a limit.

With spark.mesos.dispatcher.fairShares, queues of equal priority take turns instead; see 'Let teams take turns' in
docs/sharing.md.

Applications can also run outside any queue. The resources that they use are printed on standard error. With --json, they
appear in the field "outsideQueues" of the default queue.`
	c.Example = `  ha-dispatcher queue list

  # See the drivers in one queue
  ha-dispatcher list --queue etl`
	c.Flags().BoolVar(&shares, "shares", false, "show the weight of each queue, and its share of the cluster")
	cf.RegisterStale(c)
	return c
}

// printQueues prints a table with the drivers, usage and limits of each queue.
func printQueues(queues []api.Queue) error {
	w := cli.NewTable(os.Stdout)
	fmt.Fprintln(w, "QUEUE\tPRIORITY\tWAITING\tRETRYING\tLAUNCHED\tFIRST WAITS SINCE\t"+usageColumns+"\tLIMITS")
	for _, q := range queues {
		limits := cmp.Or(cli.Plain(q.Limits), "-")
		if q.GuaranteeProblem != "" {
			limits += " (" + cli.Plain(q.GuaranteeProblem) + ")"
		}
		if q.Undeclared {
			limits += " (the queue is not declared)"
		}
		fmt.Fprintf(w, "%s\t%g\t%d\t%d\t%d\t%s\t%s\t%s\n", cli.Plain(q.Name), q.Priority, q.Waiting, q.Retrying, q.Launched,
			optionalTime(q.WaitingSince), usageCells(q.Usage), limits)
	}
	return w.Flush()
}

// queueShare is a row of 'queue list --shares'.
type queueShare struct {
	Name     string  `json:"name"`
	Priority float64 `json:"priority"`
	Waiting  int     `json:"waiting"`
	Weight   float64 `json:"weight"`
	Share    float64 `json:"share"` // the dominant share, from 0 to 1
}

// printShares prints the weight and the dominant share of each queue.
func printShares(ctx context.Context, cl *client.Client, list *api.QueueList, asJSON bool) error {
	agents, err := cl.Agents(ctx, client.AgentOptions{Limit: 1})
	if err != nil {
		return err
	}
	if agents.FromLog {
		return fmt.Errorf("the size of the cluster is unknown: %s; try again once Mesos responds", agents.Problem)
	}
	var cluster room.Size
	for _, r := range agents.Resources {
		cluster = cluster.Plus(room.OfScalar(r.Name, r.Total))
	}
	var rows []queueShare
	for _, q := range list.Queues {
		usage := cmp.Or(q.Usage, new(api.Usage))
		held := room.Of(usage.TotalCores, float64(usage.TotalMemoryMiB), 0)
		weight := cmp.Or(cmp.Or(usage.Quota, new(api.Quota)).Weight, 1)
		rows = append(rows, queueShare{q.Name, q.Priority, q.Waiting, weight, held.ShareOf(cluster)})
	}
	if !list.FairShares {
		cli.PrintWarnings([]string{query.SharesAreOff})
	}
	return cli.Show(asJSON, rows, func(w io.Writer) {
		fmt.Fprintln(w, "QUEUE\tPRIORITY\tWAITING\tWEIGHT\tSHARE\tSHARE PER WEIGHT")
		for _, r := range rows {
			fmt.Fprintf(w, "%s\t%g\t%d\t%g\t%.1f%%\t%.1f%%\n", cli.Plain(r.Name), r.Priority, r.Waiting, r.Weight, 100*r.Share, 100*r.Share/r.Weight)
		}
	})
}
