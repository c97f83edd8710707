package zkmigrate

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Report is the result of a migration. Its JSON form is the output of 'ha-dispatcher migrate --json'.
type Report struct {
	DryRun      bool   `json:"dryRun"`      // as in Options
	FrameworkID string `json:"frameworkId"` // the old dispatcher's
	Drivers     int    `json:"drivers"`     // found in ZooKeeper
	// Complete means that the cluster has taken over. Already means that it had done so before this run, which
	// therefore changed nothing.
	Complete bool `json:"complete"`
	Already  bool `json:"already"`
	// Imported and Known are the drivers that the cluster has now or, with DryRun, would have. It had the Known ones
	// before this run.
	Imported   []Line        `json:"imported"`
	Known      []Line        `json:"known"`
	Quarantine []Quarantined `json:"quarantine"` // the drivers that cannot be taken over
	// Gone are drivers that are unknown to a cluster that took over earlier: they have since ended and been
	// removed, or were left out at the time.
	Gone []Line `json:"gone,omitempty"`
	// Differences are the reason for ErrDiverged.
	Differences []Difference `json:"differences,omitempty"`
	// Refused are drivers that were accepted in the dry run, but refused in the import.
	Refused  []Line   `json:"refused,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Caveats are for standard error, so WriteText leaves them out.
	Caveats []Caveat `json:"caveats,omitempty"`
}

// Line describes one driver in a Report or a Rollback.
type Line struct {
	ID        string   `json:"id"`
	State     string   `json:"state"`              // such as QUEUED; UNKNOWN if the driver cannot be decoded
	Name      string   `json:"name"`               // the application's name
	TaskID    string   `json:"taskId,omitempty"`   // the task of its latest launch
	AgentID   string   `json:"agentId,omitempty"`  // the agent of that task
	Retries   int32    `json:"retries,omitempty"`  // consecutive failures of a supervised driver
	Submitted string   `json:"submitted"`          // the time of its submission, in RFC 3339
	Reason    string   `json:"reason,omitempty"`   // explains why the driver is in its list
	Warnings  []string `json:"warnings,omitempty"` // the cluster's warnings about importing it
}

// begin fills in what the plan says, before any driver has been sent.
func (r *Report) begin(p *Plan) {
	r.FrameworkID = p.FrameworkID
	r.Drivers = len(p.Drivers) + len(p.Quarantine)
	r.Quarantine = append([]Quarantined{}, p.Quarantine...)
	r.Imported, r.Known = []Line{}, []Line{}
	r.Warnings = append(r.Warnings, p.Notes...)
}

// add records the cluster's outcomes. dryRun means that they are from the dry run that precedes
// each import. A driver that this dry run refuses is quarantined. Its other outcomes are only recorded if no import
// follows.
func (r *Report) add(outcomes []outcome, dryRun bool) {
	for _, o := range outcomes {
		d := o.driver
		line := Line{
			ID: d.ID, State: d.State, Name: d.Submission.SparkProperties[sparkconf.AppName.Name], TaskID: d.TaskID, AgentID: d.AgentID,
			Retries: d.Retries, Submitted: formatMillis(d.SubmittedMs), Reason: o.Reason, Warnings: o.Warnings,
		}
		if d.State == "QUEUED" || d.State == "RETRYING" {
			line.TaskID, line.AgentID = "", ""
		}
		switch {
		case o.Outcome == importapi.Refused && r.Already:
			r.Gone = append(r.Gone, line)
		case o.Outcome == importapi.Refused && dryRun:
			r.Quarantine = append(r.Quarantine, Quarantined{ID: d.ID, Reason: o.Reason, Driver: d})
		case dryRun && !r.DryRun && !r.Already: // the import will report on this driver
		case o.Outcome == importapi.Refused:
			r.Refused = append(r.Refused, line)
		case o.Outcome == importapi.Known:
			r.Known = append(r.Known, line)
		default:
			r.Imported = append(r.Imported, line)
		}
	}
}

// WriteText prints the report for humans.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "framework %s, %d drivers in ZooKeeper\n", r.FrameworkID, r.Drivers)
	verb := "taken over"
	if r.DryRun {
		verb = "would be taken over"
	}
	writeList := func(title string, lines []Line) {
		if len(lines) == 0 {
			return
		}
		fmt.Fprintf(&b, "\n%s: %d\n", title, len(lines))
		for _, l := range lines {
			fmt.Fprintf(&b, "  %-9s %s  %s", l.State, printable(l.ID), printable(l.Name))
			if l.TaskID != "" {
				fmt.Fprintf(&b, "  task %s on agent %s", l.TaskID, l.AgentID)
			}
			if l.Retries > 0 {
				fmt.Fprintf(&b, "  %d failures", l.Retries)
			}
			fmt.Fprintln(&b)
			for _, text := range append(l.Warnings, l.Reason) {
				if text != "" {
					fmt.Fprintf(&b, "            %s\n", printable(text))
				}
			}
		}
	}
	writeList(verb, r.Imported)
	writeList("already there", r.Known)
	writeList("unknown to the cluster: ended and forgotten, or left out", r.Gone)
	writeList("refused", r.Refused)
	if len(r.Differences) > 0 {
		fmt.Fprintf(&b, "\ndifferent in ZooKeeper since the import: %d\n", len(r.Differences))
		for _, d := range r.Differences {
			fmt.Fprintf(&b, "  %s\n", d)
		}
	}
	if len(r.Quarantine) > 0 {
		fmt.Fprintf(&b, "\ncannot be taken over: %d\n", len(r.Quarantine))
		for _, q := range r.Quarantine {
			fmt.Fprintf(&b, "  %s  %s\n", printable(q.ID), printable(q.Reason))
		}
	}
	for _, text := range r.Warnings {
		fmt.Fprintf(&b, "\nwarning: %s\n", text)
	}
	switch {
	case r.Already:
		fmt.Fprint(&b, "\nThe cluster had taken over before. Nothing was changed.\n")
	case r.Complete:
		fmt.Fprint(&b, "\nThe cluster has taken over. Finished drivers are not in ZooKeeper, so they were not migrated.\n")
	case r.DryRun:
		fmt.Fprint(&b, "\nNothing was changed.\n")
	default:
		fmt.Fprint(&b, "\nThe cluster has not taken over.\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// formatMillis formats Unix milliseconds in RFC 3339.
func formatMillis(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// printable quotes a user's text if it has control characters, so that it stays on one line.
func printable(s string) string {
	if strings.ContainsFunc(s, unicode.IsControl) {
		return strconv.Quote(s)
	}
	return s
}
