package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// maxAgentsPerPage is the largest number of agents that a node returns in one response.
const maxAgentsPerPage = 1000

// newAgents returns the 'agents' command.
func newAgents() *cobra.Command {
	var cf cli.ClientFlags
	var options client.AgentOptions
	var limit cli.Limit
	var output string
	c := &cobra.Command{
		Use:   "agents",
		Short: "List the Mesos agents, with their free resources and tasks",
		Long: `Lists the Mesos agents: their state, how many cores and how much memory they have free, and who uses the rest. The last
line adds up all agents that match.

OTHERS is what other Mesos frameworks use. That includes drivers that start their executors themselves. Cores that are
reserved for other roles do not count as free.`,
		Example: `  ha-dispatcher agents --search rack:b
  ha-dispatcher agents --state UNREACHABLE,DRAINING

  # See which drivers and executors run on one agent
  ha-dispatcher agents --search agent-17 -o wide`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rows, err := limit.Rows(!cf.JSON)
			if err != nil {
				return err
			}
			if output != "" && output != "wide" {
				return cli.UsageError("--output %s: must be wide; --json prints everything", output)
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				list, err := listAgents(c.Context(), cl, options, rows)
				if err != nil {
					return err
				}
				if list.Problem != "" {
					fmt.Fprintln(os.Stderr, cli.Plain(describeAgentsProblem(list)))
				}
				err = cli.Show(cf.JSON, list, func(w io.Writer) { writeAgents(w, list, output == "wide") })
				return cmp.Or(err, limit.NoteRest(func() (int, error) { return list.Matching - len(list.Agents), nil }))
			})
		},
	}

	cf.Register(c)
	fl := c.Flags()
	fl.StringSliceVar(&options.States, "state", nil, "only agents in these states, such as DRAINING,UNREACHABLE")
	fl.StringVar(&options.Text, "search", "", "only agents with these words in their host, id or attributes (rack:b)")
	fl.BoolVar(&options.Excluded, "excluded", false, "only agents that are paused, or that the cluster or an application excludes")
	limit.Register(fl)
	fl.StringVarP(&output, "output", "o", "", "'wide' also shows ids, attributes, and tasks")
	cli.Optional(fl, "output")
	_ = c.RegisterFlagCompletionFunc("search", func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		return cf.Complete(c, func(ctx context.Context, cl *client.Client) []string { return agentHosts(ctx, cl, word) })
	})
	cli.CompleteWords(c, "state", api.AgentStates)
	c.AddCommand(newAgentPause(), newAgentResume())
	return c
}

// newAgentPause returns the 'agents pause' command.
func newAgentPause() *cobra.Command {
	var note string
	c := cli.ClientCommand("pause HOST|ID", "Launch nothing more on an agent", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			cluster, err := cl.PauseAgent(ctx, args[0], note)
			return showAgentChange(cluster, err, asJSON, args[0]+" gets no new drivers or executors")
		})
	c.Long = `Takes an agent, or all agents of a host, out of service until 'agents resume'. Tasks that are already running there
continue. A job that fits no other agent waits.`
	c.Example = "  ha-dispatcher agents pause agent-17 --note 'replacing a disk'"
	c.Flags().StringVar(&note, "note", "", "reason to show in 'agents', and to users whose drivers are waiting")
	cli.Optional(c.Flags(), "note")
	return c
}

// newAgentResume returns the 'agents resume' command.
func newAgentResume() *cobra.Command {
	c := cli.ClientCommand("resume HOST|ID", "Use a paused or excluded agent again, and forget its failures", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			cluster, err := cl.ResumeAgent(ctx, args[0])
			return showAgentChange(cluster, err, asJSON, args[0]+" is in service")
		})
	c.Example = "  ha-dispatcher agents resume agent-17"
	return c
}

// showAgentChange prints the outcome of a pause or of its end, unless err is set.
func showAgentChange(cluster *api.Cluster, err error, asJSON bool, outcome string) error {
	if err != nil {
		return err
	}
	return cli.Show(asJSON, cluster, func(w io.Writer) { fmt.Fprintln(w, cli.Plain(outcome)) })
}

// listAgents returns the first limit agents that match o, or all of them if limit is 0. It joins the pages into one
// list, whose totals are those of the first page.
func listAgents(ctx context.Context, c *client.Client, o client.AgentOptions, limit int) (*api.AgentList, error) {
	o.Limit = min(cmp.Or(limit, maxAgentsPerPage), maxAgentsPerPage)
	all, err := c.Agents(ctx, o)
	if err != nil {
		return nil, err
	}
	for all.NextCursor != "" && (limit == 0 || len(all.Agents) < limit) {
		o.Cursor = all.NextCursor
		if limit > 0 {
			o.Limit = min(limit-len(all.Agents), maxAgentsPerPage)
		}
		page, err := c.Agents(ctx, o)
		if err != nil {
			return nil, err
		}
		all.Agents, all.NextCursor = append(all.Agents, page.Agents...), page.NextCursor
	}
	if limit > 0 && len(all.Agents) > limit {
		all.Agents = all.Agents[:limit]
	}
	return all, nil
}

// describeAgentsProblem explains why list is incomplete, and what it is based on instead.
func describeAgentsProblem(list *api.AgentList) string {
	text := "incomplete information from Mesos: " + list.Problem + "; "
	if list.FromLog {
		return text + "only agents with running tasks are shown, based on the cluster's log"
	}
	return text + "the figures are from " + list.AsOf.Local().Format(time.DateTime)
}

// writeAgents writes a table with one row for each agent, and a last row with the totals of all that match.
func writeAgents(w io.Writer, list *api.AgentList, wide bool) {
	header := "HOST\tSTATE\tFREE CORES\tOF\tOTHERS\tFREE MIB\tOF\tOTHERS\tRUNS\tNOTES"
	if wide {
		header += "\tATTRIBUTES\tID\tDRIVERS AND EXECUTORS"
	}
	fmt.Fprintln(w, header)
	agentsOnHost := make(map[string]int)
	for i := range list.Agents {
		agentsOnHost[list.Agents[i].Host]++
	}
	for i := range list.Agents {
		a := &list.Agents[i]
		name := cmp.Or(a.Host, a.ID)
		// Tell agents on the same host apart by the end of their IDs, which is S and a number.
		if a.Host != "" && agentsOnHost[a.Host] > 1 {
			name += " (" + a.ID[strings.LastIndex(a.ID, "-")+1:] + ")"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s", cli.Plain(name), a.State, resourceCells(a.Resources),
			len(a.Drivers)+len(a.Executors), cli.Plain(agentNotes(a)))
		if wide {
			fmt.Fprintf(w, "\t%s\t%s\t%s", cli.Plain(agentAttributes(a)), cmp.Or(a.ID, "-"), agentTasks(a))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "%d of %d\tagents\t%s\t\t\n", len(list.Agents), list.Matching, resourceCells(list.Resources))
}

// resourceCells formats the table's six resource cells: what is free, the total, and what other frameworks use, first
// for cpus and then for mem.
func resourceCells(resources []api.AgentResource) string {
	var cells []string
	for _, name := range []string{"cpus", "mem"} {
		i := slices.IndexFunc(resources, func(r api.AgentResource) bool { return r.Name == name })
		if i < 0 {
			cells = append(cells, "-", "-", "-")
			continue
		}
		for _, n := range []float64{resources[i].Free, resources[i].Total, resources[i].Others} {
			cells = append(cells, fmt.Sprintf("%.10g", n))
		}
	}
	return strings.Join(cells, "\t")
}

// agentNotes returns the NOTES cell of an agent: its pause, failed launches, reservations, GPUs, maintenance and exclusions, and
// since when it has not been active.
func agentNotes(a *api.Agent) string {
	var notes []string
	if a.Paused != nil {
		notes = append(notes, wording.AgentPause(a.Paused))
	}
	if a.Failing != nil {
		notes = append(notes, wording.FailedLaunches(a.Failing))
	}
	for _, r := range a.Reserved {
		notes = append(notes, fmt.Sprintf("%.10g %s reserved for %s", r.Total, r.Name, r.Role))
	}
	for _, r := range a.Resources {
		if r.Name == "gpus" && r.Total > 0 {
			notes = append(notes, fmt.Sprintf("%.10g of %.10g gpus free", r.Free, r.Total))
		}
	}
	if m := a.Maintenance; m != nil {
		notes = append(notes, wording.Maintenance(m, time.Now(), "2006-01-02 15:04"))
	}
	if a.Since != nil && a.State != api.AgentActive {
		notes = append(notes, "since "+a.Since.Local().Format("01-02 15:04"))
	}
	for _, x := range a.Exclusions {
		notes = append(notes, strings.TrimSuffix("excluded by "+x.App+": "+cli.FirstLine(x.Reason), ": "))
	}
	return strings.Join(notes, "; ")
}

// agentAttributes formats the attributes of an agent as Mesos does, such as "os:debian;rack:b", or as "-" if it has
// none.
func agentAttributes(a *api.Agent) string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(a.Attributes)) {
		out = append(out, name+":"+a.Attributes[name])
	}
	return cmp.Or(strings.Join(out, ";"), "-")
}

// agentTasks lists the IDs of the drivers and executors on an agent, or returns "-". An executor appears as APP/ID.
func agentTasks(a *api.Agent) string {
	var out []string
	for _, t := range slices.Concat(a.Drivers, a.Executors) {
		if t.App != "" {
			t.ID = t.App + "/" + t.ID
		}
		out = append(out, t.ID)
	}
	return cmp.Or(strings.Join(out, ","), "-")
}

// agentHosts returns the shell completions for --search: the hosts that start with word, each with its state as the
// description.
func agentHosts(ctx context.Context, c *client.Client, word string) (hosts []string) {
	list, err := c.Agents(ctx, client.AgentOptions{Text: word, Limit: 100})
	if err != nil {
		return nil
	}
	for i := range list.Agents {
		if a := &list.Agents[i]; strings.HasPrefix(a.Host, word) && a.Host != "" {
			hosts = append(hosts, a.Host+"\t"+a.State)
		}
	}
	return slices.Compact(hosts)
}
