package zkmigrate

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Rollback is the result of PlanRollback. It says how to return to the old dispatcher.
type Rollback struct {
	FrameworkID string `json:"frameworkId"`
	// Preview marks a dry run, which prints no commands.
	Preview bool `json:"preview,omitempty"`
	// Final is false if the cluster can still launch a driver, or learn of its end.
	Final bool `json:"final"`
	// Retired means that the cluster stays away from Mesos, even if its nodes are started again.
	Retired bool `json:"retired,omitempty"`
	// Deletions are the nodes to delete, in this order, before the old dispatcher starts.
	Deletions []Deletion `json:"deletions"`
	// Launches are the drivers that the old dispatcher will launch.
	Launches []Line `json:"launches"`
	// Saved are the files with the submissions that must be repeated.
	Saved []string `json:"saved,omitempty"`
	// Unknown are the drivers that have not ended, and that the old dispatcher won't know.
	Unknown []Line `json:"unknown"`
	// Schedules and Applications are the cluster's schedules and running applications, which the old dispatcher doesn't
	// support.
	Schedules    []string `json:"schedules"`
	Applications []string `json:"applications"`
	Warnings     []string `json:"warnings,omitempty"`

	known map[string]api.Summary // the cluster's drivers, by ID
}

// Deletion is a node that has to be deleted from ZooKeeper.
type Deletion struct {
	ID     string `json:"id"`
	Path   string `json:"path"` // including the chroot
	Reason string `json:"reason"`
}

func (r *Rollback) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// WriteCommands prints the deletions as input for zkCli.sh, or nothing for a preview. Its error names the paths that
// cannot be expressed in that input.
func (r *Rollback) WriteCommands(w io.Writer) error {
	if r.Preview {
		return nil
	}
	var b strings.Builder
	var errs []error
	for _, d := range r.Deletions {
		if word, ok := zkCliWord(d.Path); ok {
			fmt.Fprintf(&b, "delete %s\n", word)
		} else {
			errs = append(errs, fmt.Errorf("the path %q cannot be written for zkCli.sh; delete it with another client", d.Path))
		}
	}
	_, err := io.WriteString(w, b.String())
	return errors.Join(append(errs, err)...)
}

// zkCliWord quotes a path for zkCli.sh, or returns false if that is impossible. zkCli.sh has no escapes, and its line
// editor may expand ! and \.
func zkCliWord(path string) (word string, ok bool) {
	switch {
	case strings.ContainsFunc(path, unicode.IsControl) || strings.ContainsAny(path, `!\`):
		return "", false
	case !strings.Contains(path, " "):
		return path, true
	case !strings.Contains(path, `"`):
		return `"` + path + `"`, true
	}
	return "'" + path + "'", !strings.Contains(path, "'")
}

// WriteNotes prints everything but the commands, for humans.
func (r *Rollback) WriteNotes(w io.Writer) error {
	var b strings.Builder
	writeList := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(&b, "\n%s: %d\n  %s\n", title, len(lines), strings.Join(lines, "\n  "))
		}
	}
	if r.Preview {
		var entries []string
		for _, d := range r.Deletions {
			entries = append(entries, printable(d.Path)+": "+d.Reason)
		}
		writeList("entries that would be deleted", entries)
	}
	writeList("drivers that the old dispatcher will launch", linesOf(r.Launches))
	writeList("drivers that the old dispatcher won't know", linesOf(r.Unknown))
	writeList("submissions to repeat", r.Saved)
	writeList("schedules that will no longer run", r.Schedules)
	writeList("applications that depend on the nodes for executors", r.Applications)
	for _, text := range r.Warnings {
		fmt.Fprintf(&b, "\nwarning: %s\n", text)
	}
	if r.Retired {
		b.WriteString("\nThe cluster is retired, and stays away from Mesos. 'ha-dispatcher cluster reinstate' undoes that.\n")
	} else if r.Final { // an outage of Mesos looks the same as nodes that were cut off on purpose
		b.WriteString("\nThis holds only as long as neither clients nor Mesos reach the nodes.\n")
	}
	switch {
	case r.Preview:
		b.WriteString("\nThis is only a preview. Before you start the old dispatcher, get the commands for zkCli.sh without --dry-run.\n")
	case len(r.Deletions) == 0:
		b.WriteString("\nNothing to delete.\n")
	default:
		fmt.Fprintf(&b, "\nEntries to delete: %d. Pass the commands to 'zkCli.sh -server HOST:PORT', without a chroot. "+
			"ZooKeeper was not changed.\n", len(r.Deletions))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// linesOf formats each driver as one line.
func linesOf(drivers []Line) (lines []string) {
	for _, d := range drivers {
		line := fmt.Sprintf("%-9s %s  %s", d.State, printable(d.ID), printable(d.Name))
		if d.Reason != "" {
			line += "  (" + d.Reason + ")"
		}
		lines = append(lines, line)
	}
	return lines
}
