package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// A context is a named cluster: a file with connection flags and --upload, in the format of 'serve --config'. The
// contexts are in ha-dispatcher/contexts under the user's configuration directory, and the file ha-dispatcher/current
// names the default one.

// NewContextCommand returns the 'context' command, which lists the contexts if it is run without a subcommand.
func NewContextCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "context",
		Short: "Manage named clusters and choose the default",
		Long: `Lists your contexts, and marks the default with an asterisk. A context is a name for a cluster's addresses and your
credentials, so that you don't have to type them each time.

To use another context for one command, add --context or set $HA_DISPATCHER_CONTEXT. With --server or
$HA_DISPATCHER_SERVERS, commands ignore the default context.`,
		Example: `  # Name a cluster, make it the default, and check the result
  ha-dispatcher context add prod --server h1:7077,h2:7077,h3:7077
  ha-dispatcher context use prod
  ha-dispatcher context`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return listContexts() },
	}
	use := contextCommand("use NAME", "Use this cluster by default", func(name, path string) error {
		return durable.WriteFile(defaultContextFile(path), []byte(name+"\n"), 0o600)
	})
	use.Example = "  ha-dispatcher context use prod"
	remove := contextCommand("remove NAME", "Remove a named cluster", func(name, path string) error {
		if _, current := readContexts(); current == name {
			if err := os.Remove(defaultContextFile(path)); err != nil {
				return err
			}
		}
		return os.Remove(path)
	})
	remove.Example = "  ha-dispatcher context remove staging"
	c.AddCommand(newContextAdd(), use, remove)
	return c
}

// newContextAdd returns the 'context add' command. Its flags are also the keys that a context file may have.
func newContextAdd() *cobra.Command {
	var cf ClientFlags
	c := &cobra.Command{
		Use:   "add NAME --server HOST:PORT,…",
		Short: "Add a named cluster, or replace all its settings",
		Example: `  ha-dispatcher context add prod --server h1:7077,h2:7077,h3:7077 \
    --ca ca.pem --token-file token`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			path, err := contextPath(args[0])
			if err != nil {
				return err
			}
			if !c.Flags().Changed("server") {
				return UsageError("--server is required")
			}
			text, err := contextText(c.Flags())
			if err != nil {
				return err
			}
			return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), durable.WriteFile(path, []byte(text), 0o600))
		},
	}
	cf.registerConnection(c)
	// Remove the defaults and variables from the help, because a context stores only the flags that are given.
	c.Flag("server").Usage = "servers to try in turn: host[:port], or a URL with an optional path prefix; required (default: none)"
	c.Flag("token-file").Usage = "file with the token to authenticate with"
	c.Flag("ca").Usage = "CA of the servers' certificates (PEM); implies HTTPS"
	c.Flags().Bool("upload", false, "make --upload the default of 'submit', 'schedule set' and 'schedule update'")
	return c
}

// contextText formats the flags that are set as a context file. It makes file names absolute, so that the context works
// from any directory, and returns an error for files that do not exist.
func contextText(flags *pflag.FlagSet) (text string, err error) {
	flags.Visit(func(f *pflag.Flag) {
		value := f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		} else if f.Value.Type() != "bool" { // every other flag names a file
			path, absErr := filepath.Abs(value)
			_, statErr := os.Stat(path)
			value = path
			err = errors.Join(err, absErr, statErr)
		}
		text += fmt.Sprintf("%s = %q\n", f.Name, value)
	})
	return text, err
}

// contextCommand returns a command whose argument names an existing context. It calls do with the name and the file of
// that context.
func contextCommand(use, short string, do func(name, path string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			path, err := contextPath(args[0])
			if err != nil {
				return err
			}
			if _, err := os.Stat(path); err != nil {
				return unknownContextError(args[0])
			}
			return do(args[0], path)
		},
		ValidArgsFunction: completeContexts,
	}
}

func unknownContextError(name string) error {
	return UsageError("there is no context %q: 'ha-dispatcher context' lists them, and 'ha-dispatcher context add' adds one", name)
}

// contextPath returns the file of the named context, whether or not it exists. It rejects names that would lead out of
// the directory of contexts, or to a hidden file.
func contextPath(name string) (string, error) {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") {
		return "", UsageError("%q is not a valid context name", name)
	}
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "ha-dispatcher", "contexts", name), err
}

// defaultContextFile returns the file that names the default context, given the path of any context.
func defaultContextFile(path string) string {
	return filepath.Join(filepath.Dir(filepath.Dir(path)), "current")
}

// readContexts returns the names of all contexts, and the name of the default one. Files that are missing or unreadable
// count as empty.
func readContexts() (names []string, current string) {
	anyContext, err := contextPath("any")
	if err != nil {
		return nil, "" // no home directory
	}
	files, _ := os.ReadDir(filepath.Dir(anyContext))
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), ".") {
			names = append(names, f.Name())
		}
	}
	raw, _ := textfile.ReadRaw(defaultContextFile(anyContext))
	if lines, _ := textfile.Lines(raw); len(lines) > 0 {
		return names, lines[0].Text
	}
	return names, ""
}

// listContexts prints the contexts with their servers, and marks the default.
func listContexts() error {
	names, current := readContexts()
	w := NewTable(os.Stdout)
	fmt.Fprintln(w, " \tNAME\tSERVERS")
	for _, name := range names {
		marker := " "
		if name == current {
			marker = "*"
		}
		// Read the context as a command would, into flags of its own.
		var f ClientFlags
		f.RegisterWithoutJSON(new(cobra.Command))
		f.contextName = name
		if err := f.UseContext(); err != nil {
			return err
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", marker, name, strings.Join(f.Servers, ","))
	}
	return w.Flush()
}

// UseContext fills in the flags that the command line has not set from the context that --context names.
// Without --context, it uses the default context, unless --server or $HA_DISPATCHER_SERVERS names the servers.
//
// Config calls UseContext, so a command has to call it only if it reads the flags before it connects.
func (f *ClientFlags) UseContext() error {
	name := f.contextName
	if name == "" {
		if _, name = readContexts(); name == "" || f.Flags.Changed("server") || os.Getenv("HA_DISPATCHER_SERVERS") != "" {
			return nil
		}
	}
	path, err := contextPath(name)
	if err != nil {
		return err
	}
	// Drop the defaults that come from the environment, because they are meant for another cluster.
	for _, flag := range []string{"token-file", "ca"} {
		if !f.Flags.Changed(flag) {
			if err := f.Flags.Lookup(flag).Value.Set(""); err != nil {
				return err
			}
		}
	}
	if _, err = ApplyConfigFile(path, f.Flags, newContextAdd()); errors.Is(err, fs.ErrNotExist) {
		return unknownContextError(name)
	}
	return err
}

// completeContexts completes the name of a context.
func completeContexts(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	names, _ := readContexts()
	return names, cobra.ShellCompDirectiveNoFileComp
}
