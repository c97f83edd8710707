package cli

import (
	"fmt"
	"os"

	"github.com/spf13/pflag"
)

// terminalRows is how many rows of a list a terminal gets without --limit.
const terminalRows = 100

// Limit is the flag --limit of a command that prints a list. Without it, the list is complete, because a script would not
// notice a missing part. Only a table on a terminal is cut short, with a note.
type Limit struct {
	flags *pflag.FlagSet
	rows  int
	cut   bool // rows is terminalRows, and not the user's choice
}

// Register adds --limit to fl.
func (l *Limit) Register(fl *pflag.FlagSet) {
	l.flags = fl
	fl.IntVar(&l.rows, "limit", 0, "maximum number to list; 0 lists all (default: all, but 100 in a table on a terminal)")
}

// Rows returns how many rows to print, or 0 for all. mayCut is false for output that must be complete even on a terminal, such as JSON.
func (l *Limit) Rows(mayCut bool) (int, error) {
	if l.rows < 0 {
		return 0, UsageError("--limit %d: must not be negative", l.rows)
	}
	if l.cut = mayCut && !l.flags.Changed("limit") && IsTerminal(os.Stdout); l.cut {
		return terminalRows, nil
	}
	return l.rows, nil
}

// NoteRest prints how many rows were left out to fit a terminal. It calls count only if Rows has chosen that limit, and not the user.
func (l *Limit) NoteRest(count func() (int, error)) error {
	if !l.cut {
		return nil
	}
	n, err := count()
	if err == nil && n > 0 {
		fmt.Fprintf(os.Stderr, "%d more not shown; --limit 0 lists all\n", n)
	}
	return err
}
