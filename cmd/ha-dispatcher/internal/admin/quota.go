package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// A quota holds the settings of one queue or one user: its limits, whether it is paused and, for a queue, its guarantee
// and its allowed users. Each command sends an api.QuotaChange with only the fields that it sets, and the cluster keeps
// the others.

// limitFlags holds the flags of 'queue limit' and 'user limit'. Only queues have a guarantee.
type limitFlags struct {
	running                            uint32
	cores, totalCores, guaranteedCores float64
	totalMemory, guaranteedMemory      string
	firm                               bool
	weight                             float64
}

// newLimit returns the 'limit' subcommand for kind, which is "queue" or "user".
func newLimit(kind string) *cobra.Command {
	var f limitFlags
	var c *cobra.Command // declared first, because the action refers to it
	c = cli.ClientCommand("limit NAME [--running N] [--cores N] [--total-cores N] [--total-memory SIZE]",
		"Limit what a "+kind+" can hold at once", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			q, err := f.quotaChange(c)
			if err != nil {
				return err
			}
			if kind == "user" {
				q.User = args[0]
			} else {
				q.Queue = args[0]
			}
			return setQuota(ctx, cl, q, asJSON)
		})
	c.Long = `Limits how much a ` + kind + ` can use at once. Drivers over a limit wait without blocking others, and lowering
a limit kills nothing. Limits that you don't name keep their values.

Executors and tasks count only if the nodes launch them. Memory includes the overhead. Drivers that were submitted without
authentication count only toward their queue's limits.`
	if kind == "user" {
		c.Long += `

The name '*' (quote it in the shell) sets the default for all users. A user's own limit overrides only the default for that
limit. To exempt a user from a default, give the user a high limit.`
		c.Example = `  # Set a default for everybody, and give ann more
  ha-dispatcher user limit '*' --total-cores 16 --total-memory 64g
  ha-dispatcher user limit ann --total-cores 64 --total-memory 256g`
	}

	fl := c.Flags()
	fl.Uint32Var(&f.running, "running", 0, "maximum number of launched drivers; 0 removes the limit")
	fl.Float64Var(&f.cores, "cores", 0, "maximum cores of launched drivers, without executors; 0 removes the limit")
	fl.Float64Var(&f.totalCores, "total-cores", 0, "maximum cores of drivers, executors and tasks together; 0 removes the limit")
	fl.StringVar(&f.totalMemory, "total-memory", "",
		"maximum memory of drivers, executors and tasks together, such as 64g; 0 removes the limit")
	cli.GroupFlags(c, "Limits", "running", "cores", "total-cores", "total-memory")
	if kind == "queue" {
		c.Long += `

A guarantee is an amount of cores and memory that the queue is entitled to. Other queues may borrow the unused part. When the
queue needs that part back, the borrowers' executors are preempted.

Drivers and the last executor of an application are never preempted, so they can keep a queue from getting its guarantee.
--firm prevents this. Removing the whole guarantee also turns --firm off.

With spark.mesos.dispatcher.fairShares, busy queues of equal priority divide the cluster in the ratio of their weights.`
		c.Example = `  ha-dispatcher queue limit etl --running 10 --total-cores 200

  # Guarantee the queue some room, and keep others' drivers out of it
  ha-dispatcher queue limit etl --guaranteed-cores 40 --guaranteed-memory 160g
  ha-dispatcher queue limit etl --firm`
		cli.GroupFlags(c, "Guarantee", "guaranteed-cores", "guaranteed-memory", "firm")
		fl.Float64Var(&f.guaranteedCores, "guaranteed-cores", 0, "cores that the queue can take back from others; 0 removes the guarantee")
		fl.StringVar(&f.guaranteedMemory, "guaranteed-memory", "",
			"memory that the queue can take back from others, such as 64g; 0 removes the guarantee")
		fl.BoolVar(&f.firm, "firm", false,
			"do not lend guaranteed resources to other queues' drivers and first executors; --firm=false turns this off")
		fl.Float64Var(&f.weight, "weight", 0, "weight of the queue for fair shares; 0 restores the default, which is 1")
		cli.GroupFlags(c, "Fair shares", "weight")
	}
	for _, name := range []string{"running", "cores", "total-cores", "total-memory", "guaranteed-cores", "guaranteed-memory"} {
		// 'user limit' lacks the flags of the guarantee.
		if limit := fl.Lookup(name); limit != nil {
			cli.NormalizeFlag(limit, normalizeLimit)
		}
	}
	cli.GroupFlags(c, "Output", "json")
	return c
}

// quotaChange returns a change with the limits that were given on the command line of c. The caller fills in the queue
// or the user. It is a usage error to give no limit.
func (f *limitFlags) quotaChange(c *cobra.Command) (q api.QuotaChange, err error) {
	fl := c.Flags()
	q = api.QuotaChange{
		Running:         cli.IfGiven(fl, "running", f.running),
		Cores:           cli.IfGiven(fl, "cores", f.cores),
		TotalCores:      cli.IfGiven(fl, "total-cores", f.totalCores),
		GuaranteedCores: cli.IfGiven(fl, "guaranteed-cores", f.guaranteedCores),
		Firm:            cli.IfGiven(fl, "firm", f.firm),
		Weight:          cli.IfGiven(fl, "weight", f.weight),
	}
	if f.weight < 0 {
		return q, cli.UsageError("--weight %g: must be a number such as 3 or 0.5; 0 restores the default", f.weight)
	}
	for name, n := range map[string]float64{"cores": f.cores, "total-cores": f.totalCores, "guaranteed-cores": f.guaranteedCores} {
		if n < 0 {
			return q, cli.UsageError("--%s %g: must be a number such as 8 or 0.5; 0 removes the limit", name, n)
		}
	}
	if q.TotalMemoryMiB, err = parseMemoryLimit(c, "total-memory", f.totalMemory); err != nil {
		return q, err
	}
	if q.GuaranteedMemoryMiB, err = parseMemoryLimit(c, "guaranteed-memory", f.guaranteedMemory); err != nil {
		return q, err
	}
	if q == (api.QuotaChange{}) {
		return q, cli.UsageError("set --running or --cores for drivers, or --total-cores or --total-memory to include executors; " +
			"0 removes a limit")
	}
	return q, nil
}

// parseMemoryLimit parses value, the size that was given for flag, and returns it in MiB. It returns nil if the flag was not
// given. A size below 1 MiB is an error, because it would become 0, which removes the limit.
func parseMemoryLimit(c *cobra.Command, flag, value string) (mib *int64, _ error) {
	if c.Flags().Changed(flag) {
		size, err := units.ParseSize(value)
		if errors.Is(err, units.ErrRange) {
			return nil, cli.UsageError("--%s %q %w; 0 removes the limit", flag, value, err)
		}
		if err != nil || (size != 0 && sparkconf.MiB(size) < 1) {
			return nil, cli.UsageError("--%s %q: must be a number with a unit, such as 512m or 64g, and at least 1m; "+
				"0 removes the limit", flag, value)
		}
		mib = new(sparkconf.MiB(size))
	}
	return mib, nil
}

// setQuota sends a change, and prints the quotas in the response.
func setQuota(ctx context.Context, cl *client.Client, q api.QuotaChange, asJSON bool) error {
	list, err := cl.SetQuota(ctx, q)
	if err != nil {
		return err
	}
	if q.DryRun {
		fmt.Fprintln(os.Stderr, "dry run: nothing was changed; this would be the result")
	}
	cli.PrintWarnings(list.Warnings)
	return cli.Show(asJSON, list.Quotas, func(w io.Writer) { writeQuotas(w, list.Quotas) })
}

// writeQuotas writes a table of limits. A second table follows for the queues that have a guarantee or a list of
// allowed users. Further ones list the queues that have a weight, those that are private or have a Unix user, and
// those whose users stand in for each other.
func writeQuotas(w io.Writer, quotas []api.Quota) {
	formatLimit := func(n float64) string {
		if n == 0 {
			return "-"
		}
		return fmt.Sprint(n)
	}
	formatMemory := func(mib int64) string {
		if mib == 0 {
			return "-"
		}
		return wording.Memory(float64(mib))
	}
	formatFlag := func(set bool) string {
		if set {
			return "yes"
		}
		return "-"
	}
	fmt.Fprintln(w, "FOR\tNAME\tDRIVERS\tCORES\tPAUSED\tTOTAL CORES\tTOTAL MEMORY\tNOTE")
	for _, q := range quotas {
		kind, name := "queue", q.Queue
		if q.User != "" {
			kind, name = "user", q.User
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", kind, cli.Plain(name), formatLimit(float64(q.Running)), formatLimit(q.Cores),
			formatFlag(q.Paused), formatLimit(q.TotalCores), formatMemory(q.TotalMemoryMiB), cli.Plain(q.Note))
	}
	pendingHeader := "\nQUEUE\tGUARANTEED CORES\tGUARANTEED MEMORY\tALLOWED USERS\n" // written with the first row, if any
	for _, q := range quotas {
		users := "everybody"
		if q.AllowedUsers != nil {
			users = strings.Join(*q.AllowedUsers, ", ")
		} else if q.GuaranteedCores == 0 && q.GuaranteedMemoryMiB == 0 {
			continue
		}
		markIfFirm := func(amount string) string {
			if q.Firm && amount != "-" {
				return amount + " (firm)"
			}
			return amount
		}
		fmt.Fprintf(w, "%s%s\t%s\t%s\t%s\n", pendingHeader, cli.Plain(q.Queue),
			markIfFirm(formatLimit(q.GuaranteedCores)), markIfFirm(formatMemory(q.GuaranteedMemoryMiB)), cli.Plain(users))
		pendingHeader = ""
	}
	pendingHeader = "\nQUEUE\tWEIGHT\n"
	for _, q := range quotas {
		if q.Weight > 0 {
			fmt.Fprintf(w, "%s%s\t%g\n", pendingHeader, cli.Plain(q.Queue), q.Weight)
			pendingHeader = ""
		}
	}
	pendingHeader = "\nQUEUE\tPRIVATE\tUNIX USER\n"
	for _, q := range quotas {
		if q.Private || q.TaskUser != "" {
			fmt.Fprintf(w, "%s%s\t%s\t%s\n", pendingHeader, cli.Plain(q.Queue), formatFlag(q.Private), cli.Plain(cmp.Or(q.TaskUser, "-")))
			pendingHeader = ""
		}
	}
	pendingHeader = "\nQUEUE\tSTAND-IN\n"
	for _, q := range quotas {
		if q.StandIn {
			fmt.Fprintf(w, "%s%s\tyes\n", pendingHeader, cli.Plain(q.Queue))
			pendingHeader = ""
		}
	}
}

// normalizeLimit turns the words for the absence of a limit, such as the "-" in the tables, into 0. It is meant for
// cli.NormalizeFlag.
func normalizeLimit(text string) (string, error) {
	if slices.Contains([]string{"-", "none", "no limit", "unlimited"}, strings.ToLower(text)) {
		return "0", nil
	}
	return text, nil
}
