package schedules

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/jobs"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has 'schedule list' and 'schedule status', and the formatting of the times that they show.

// newScheduleList returns the 'schedule list' command.
func newScheduleList() *cobra.Command {
	var cf cli.ClientFlags
	c := cf.Command("list", "List the schedules", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Schedules(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, list.Schedules, func(w io.Writer) {
				// Format the times before the header, which names the zones that they are in.
				local := localTimeFormatter{}
				next := make([]string, len(list.Schedules))
				for i := range list.Schedules {
					next[i] = local.nextRun(&list.Schedules[i])
				}
				fmt.Fprintf(w, "NAME\tWHEN\tTIME ZONE\tNEXT (%s)\tLATEST RUN\tMISSED\tSKIPPED\tUSER\tPROBLEM\n", local.zone())
				for i, s := range list.Schedules {
					latest := "-"
					if s.LatestRun != nil {
						latest = s.LatestRun.State
					}
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%d\t%s\t%s\n", s.Name, cli.Plain(s.Cron), cli.Plain(s.Timezone),
						next[i], latest, s.Missed, s.Skipped, cli.Plain(s.User), cli.Plain(s.Problem))
				}
			})
		})
	c.Example = "  ha-dispatcher schedule list"
	c.Aliases = []string{"ls"}
	cf.RegisterStale(c)
	return c
}

// newScheduleStatus returns the 'schedule status' command.
func newScheduleStatus() *cobra.Command {
	c := cli.ClientCommand("status NAME", "Show a schedule", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			s, err := cl.Schedule(ctx, args[0])
			if err != nil {
				return err
			}
			return cli.Show(asJSON, s, func(w io.Writer) { writeSchedule(w, s) })
		})
	c.Example = "  ha-dispatcher schedule status nightly"
	return c
}

// writeSchedule writes the state and the settings of a schedule as rows of a name and a value. It omits rows whose
// value is empty.
func writeSchedule(w io.Writer, s *api.Schedule) {
	row := func(name string, value any) {
		if text := fmt.Sprint(value); text != "" {
			fmt.Fprintf(w, "%s\t%s\n", name, cli.Plain(text))
		}
	}
	local := localTimeFormatter{}
	formatLocal := func(t *time.Time) string {
		if t == nil {
			return ""
		}
		return local.format(*t)
	}
	row("name", s.Name)
	row("when", s.Cron+" in "+s.Timezone)
	row("next run", local.nextRun(s))
	row("note", s.Note)
	for _, problem := range s.Problems {
		row("problem", problem)
	}
	timeRows := func(name string, list []time.Time) {
		for _, t := range list {
			row(name, formatInScheduleZone(s, t))
		}
	}
	timeRows("uncertain time", s.Uncertain)
	if b := s.Backfill; b != nil {
		row("backfill", wording.Backfill(b, s.Paused))
		timeRows("failed in backfill", b.FailedTimes)
	}
	for _, t := range s.Waiting {
		row("waiting run", formatLocal(&t))
	}
	if r := s.LatestRun; r != nil {
		row("latest run", r.ID+" "+r.State)
	}
	row("last success", formatLocal(s.LastSuccessAt))
	if s.Failures > 0 {
		row("failed runs", s.Failures)
	}
	row("latest failure", s.FailedRun)
	row("runs not started", wording.NotStarted(s))
	row("latest not started", formatLocal(s.LastMissedAt))
	row("overlap", s.Overlap)
	row("catch-up, jitter", fmt.Sprintf("%v, %v",
		time.Duration(*s.CatchUpMs)*time.Millisecond, time.Duration(s.JitterMs)*time.Millisecond))
	row("keeps", fmt.Sprintf("%d finished runs", s.Keep))
	row("user", s.User)
	row("changed", formatLocal(&s.ChangedAt)+" "+s.ChangedBy)
	// This row must follow all local times, because local.zone knows only the zones of times that it has formatted.
	row("local zone", local.zone()+", for the times above that name no zone")
	submissionRows(row, s)
}

// submissionRows calls row for each part of the submission that the runs of a schedule share.
func submissionRows(row func(name string, value any), s *api.Schedule) {
	row("application", s.AppName)
	commandKey := sparkconf.DriverCommand.Name
	row("command", s.Properties[commandKey])
	row("resource", s.AppResource)
	row("main class", s.MainClass)
	for _, arg := range s.AppArgs {
		row("argument", cmp.Or(arg, "''"))
	}
	row("queue", s.Queue)
	row("cores, memory", fmt.Sprintf("%g, %d MiB", s.Cores, s.MemMiB))
	row("supervised", s.Supervise)
	jobs.LimitRows(row, s.MaxRetries, s.MaxRunTimeMs, s.MaxQueueTimeMs)
	for _, key := range slices.Sorted(maps.Keys(s.Properties)) {
		if key != commandKey {
			row("property", key+"="+s.Properties[key])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Environment)) {
		row("environment", key+"="+s.Environment[key])
	}
}

// localTimeFormatter formats times in the local zone, and collects the abbreviations of that zone, which change with
// daylight saving time. The zone is shown apart from the times, because scripts read those by their position in the
// line.
type localTimeFormatter map[string]bool

// format formats t without its zone, and records the zone's abbreviation.
func (f localTimeFormatter) format(t time.Time) string {
	f[t.Local().Format("MST")] = true
	return t.Local().Format(time.DateTime)
}

// zone returns the abbreviations that format has seen, such as "CEST/CET", or the current one if there are none.
func (f localTimeFormatter) zone() string {
	return cmp.Or(strings.Join(slices.Sorted(maps.Keys(f)), "/"), time.Now().Format("MST"))
}

// nextRun formats the time of the next run of s. It returns "paused" or "-" if there is none.
func (f localTimeFormatter) nextRun(s *api.Schedule) string {
	switch {
	case s.Paused:
		return "paused"
	case s.NextAt == nil:
		return "-"
	}
	return f.format(*s.NextAt)
}

// formatInScheduleZone formats t in the time zone of s, which is also the zone in which 'schedule backfill' reads
// dates. It falls back to UTC if this machine does not know that zone.
func formatInScheduleZone(s *api.Schedule, t time.Time) string {
	zone, err := time.LoadLocation(s.Timezone)
	if err != nil {
		zone = time.UTC
	}
	return t.In(zone).Format(time.DateTime + " MST")
}
