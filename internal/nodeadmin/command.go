package nodeadmin

import (
	"context"
	"fmt"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
)

// Command is one call of a command line that works on a running cluster. The errors of its methods have exit codes.
type Command struct {
	Client
	Out, Messages io.Writer // for results, and for warnings
	JSON, Yes     bool      // --json and --yes
	AllowUnpaused bool      // see AllowUnpausedFlag
	// RepairAdvice tells the operator what to do if the members' states differ.
	RepairAdvice string
}

// Confirm returns a usage error that states the risk, unless the operator has accepted it or there is none.
func Confirm(yes bool, risk string) error {
	if yes || risk == "" {
		return nil
	}
	return console.Usagef("%s; add --yes to continue", risk)
}

// Run executes an operation with the arguments of the command line, and prints the response.
func (c Command) Run(ctx context.Context, op *Operation, r Request, args []string) error {
	if err := Confirm(c.Yes, op.Risk); err != nil {
		return err
	}
	if len(args) > 0 {
		r.ID = args[0]
	}
	if len(args) > 1 {
		r.Address = args[1]
	}
	response, err := c.Do(ctx, op, r)
	if err != nil {
		return err
	}
	if op.Print != nil {
		return op.Print(c, response)
	}
	st, err := c.ReadStatus(response)
	// The node may have removed itself, in which case the others know the members better.
	if err != nil || !st.View().isServingMember() {
		if responses, _, err := c.survey(ctx); err == nil {
			return c.Show(responses[0].Status)
		}
	}
	if err != nil {
		fmt.Fprintln(c.Messages, "warning: the change was made, but the response cannot be read:", err)
		return nil
	}
	return c.Show(st)
}

// Show prints a status as a table, or as JSON.
func (c Command) Show(st Status) error {
	if c.JSON {
		return console.PrintJSON(c.Out, st)
	}
	return st.Print(c.Out, c.Messages)
}

// Backup saves the cluster's state at path, by the rules of Files.Save.
func (c Command) Backup(ctx context.Context, files Files, path string) error {
	return files.Save(path, c.download(ctx, files.WithFiles))
}

// download returns a function that writes a backup of the cluster.
func (c Command) download(ctx context.Context, withFiles bool) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := c.Do(ctx, Backup, Request{Out: w, WithFiles: withFiles})
		return err
	}
}
