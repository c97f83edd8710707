package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file provides the shell's tab completion for arguments and flag values. Cobra takes each suggestion as a word,
// optionally followed by a tab and a description. Errors yield no suggestions.

// completionTimeout is how long a completion may wait for the servers.
const completionTimeout = 2 * time.Second

// completeIDs lets the shell complete the IDs that c takes as arguments. The placeholder in c.Use says which kind they
// are.
func (f *ClientFlags) completeIDs(c *cobra.Command) {
	var fetchIDs func(ctx context.Context, c *client.Client, word string) []string
	switch {
	case strings.Contains(c.Use, "DRIVER-ID"):
		fetchIDs = driverIDs
	case strings.Contains(c.Use, "APP-ID"):
		fetchIDs = appIDs
	case strings.Contains(c.Use, "NODE-ID"):
		fetchIDs = nodeIDs
	default:
		return
	}
	variadic := strings.Contains(c.Use, "DRIVER-ID…")
	c.ValidArgsFunction = func(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !variadic {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return f.Complete(c, func(ctx context.Context, cl *client.Client) []string { return fetchIDs(ctx, cl, word) })
	}
}

// Complete returns the completions that fetch gets from the servers, in the form of a Cobra completion function. It
// accepts stale data, so that completion works without a leader.
func (f *ClientFlags) Complete(c *cobra.Command,
	fetch func(context.Context, *client.Client) []string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	f.stale = true
	cl, err := f.Client()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer cl.Close()
	return fetch(ctx, cl), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
}

// driverIDs returns the IDs of the latest drivers that begin with word, each described by its state and name.
func driverIDs(ctx context.Context, c *client.Client, word string) (ids []string) {
	list, err := c.List(ctx, client.ListOptions{Text: word, Limit: 100})
	if err != nil {
		return nil
	}
	for _, d := range list.Drivers {
		if strings.HasPrefix(d.ID, word) {
			ids = append(ids, d.ID+"\t"+d.State+" "+Plain(d.Name))
		}
	}
	return ids
}

// appIDs returns the IDs of all applications, each described by its state and name.
func appIDs(ctx context.Context, c *client.Client, _ string) (ids []string) {
	list, err := c.Apps(ctx)
	if err != nil {
		return nil
	}
	for _, a := range list.Applications {
		ids = append(ids, a.ID+"\t"+a.State+" "+Plain(a.Name))
	}
	return ids
}

// nodeIDs returns the IDs of all nodes, each described by its Raft address.
func nodeIDs(ctx context.Context, c *client.Client, _ string) (ids []string) {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return nil
	}
	for _, n := range cluster.Nodes {
		ids = append(ids, n.ID+"\t"+n.Raft)
	}
	return ids
}

// flagChoices returns the possible values of the flags that take one of a few words, by the flag's name.
func flagChoices() map[string][]string {
	words := map[string][]string{
		"log-format": {"text", "json"},
		"log-store":  {"wal", "bolt"},
		"profile":    {"lan", "wan"},
		"output":     {"wide"},
		"role":       {"read", "submit", "operate"},
	}
	for _, l := range fsm.Lifecycles() {
		if l.Name() == "driver" {
			words["state"] = l.States()
		}
	}
	return words
}

// completeFlags lets the shell complete the flags of c and its subcommands whose names are in known.
func completeFlags(c *cobra.Command, known map[string][]string) {
	for flag, words := range known {
		// The --profile of 'apps scale' is a number, unlike that of 'serve'.
		if f := c.Flags().Lookup(flag); f == nil || f.Value.Type() == "uint32" {
			continue
		}
		CompleteWords(c, flag, words)
	}
	for _, sub := range c.Commands() {
		completeFlags(sub, known)
	}
}

// CompleteWords lets the shell complete a flag of c with words, also after a comma. It does nothing if the flag already
// has a completion, so a command can override flagChoices.
func CompleteWords(c *cobra.Command, flag string, words []string) {
	_ = c.RegisterFlagCompletionFunc(flag, func(_ *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		earlierItems := word[:strings.LastIndex(word, ",")+1] // the earlier items of a comma-separated list
		out := slices.Clone(words)
		for i := range out {
			out[i] = earlierItems + out[i]
		}
		return out, cobra.ShellCompDirectiveNoFileComp
	})
}
