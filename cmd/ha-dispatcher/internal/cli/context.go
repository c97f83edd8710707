package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// NewContextCommand returns the commands for contexts. A context is a file of connection flags and --upload,
// in the format of serve --config.
func NewContextCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "context",
		Short: "Manage named clusters and choose the default",
		Long: `Lists your contexts, and marks the default with an asterisk. A context is a name for a cluster's addresses and your
credentials, so that you don't have to type them each time.

To use another context for one command, add --context or set $HA_DISPATCHER_CONTEXT. With --server or
$HA_DISPATCHER_SERVERS, commands ignore the default.`,
		Example: `  # Name a cluster, make it the default, and check the result
  ha-dispatcher context add prod --server h1:7077,h2:7077,h3:7077
  ha-dispatcher context use prod
  ha-dispatcher context`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return listContexts() },
	}
	use := contextVerb("use NAME", "Use this cluster by default", func(name, path string) error {
		return durable.WriteFile(currentFile(path), []byte(name+"\n"), 0o600)
	})
	use.Example = "  ha-dispatcher context use prod"
	remove := contextVerb("remove NAME", "Remove a named cluster", func(name, path string) error {
		if _, current := contexts(); current == name {
			if err := os.Remove(currentFile(path)); err != nil {
				return err
			}
		}
		return os.Remove(path)
	})
	remove.Example = "  ha-dispatcher context remove staging"
	c.AddCommand(newContextAdd(), use, remove)
	return c
}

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
	// A context stores only the flags that are given.
	c.Flag("server").Usage = "servers to try in turn: host[:port], or a URL with an optional path prefix; required (default: none)"
	c.Flag("token-file").Usage = "file with the token to authenticate with"
	c.Flag("ca").Usage = "CA of the servers' certificates (PEM); implies HTTPS"
	c.Flags().Bool("upload", false, "make --upload the default of 'submit', 'schedule set' and 'schedule update'")
	return c
}

// contextText formats the flags that are set as a context file.
func contextText(flags *pflag.FlagSet) (text string, err error) {
	flags.Visit(func(f *pflag.Flag) {
		value := f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		} else if f.Value.Type() != "bool" { // all others are files
			path, absErr := filepath.Abs(value)
			_, statErr := os.Stat(path)
			value, err = path, errors.Join(err, absErr, statErr)
		}
		text += fmt.Sprintf("%s = %q\n", f.Name, value)
	})
	return text, err
}

// contextVerb returns a command that operates on an existing context.
func contextVerb(use, short string, do func(name, path string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			path, err := contextPath(args[0])
			if err != nil {
				return err
			}
			if _, err := os.Stat(path); err != nil {
				return unknownContext(args[0])
			}
			return do(args[0], path)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			names, _ := contexts()
			return names, cobra.ShellCompDirectiveNoFileComp
		},
	}
}

func unknownContext(name string) error {
	return UsageError("there is no context %q: 'ha-dispatcher context' lists them, and 'ha-dispatcher context add' adds one", name)
}

// contextPath returns the file of a context, whether it exists or not.
func contextPath(name string) (string, error) {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") {
		return "", UsageError("%q is not a valid context name", name)
	}
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "ha-dispatcher", "contexts", name), err
}

// currentFile returns the file that names the current context, given the path of any context.
func currentFile(path string) string {
	return filepath.Join(filepath.Dir(filepath.Dir(path)), "current")
}

// contexts returns the names of all contexts, and of the one in use.
func contexts() (names []string, current string) {
	any, err := contextPath("any")
	if err != nil {
		return nil, "" // no home directory
	}
	files, _ := os.ReadDir(filepath.Dir(any))
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), ".") {
			names = append(names, f.Name())
		}
	}
	raw, _ := textfile.ReadRaw(currentFile(any))
	if lines, _ := textfile.Lines(raw); len(lines) > 0 {
		return names, lines[0].Text
	}
	return names, ""
}

func listContexts() error {
	names, current := contexts()
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, " \tNAME\tSERVERS")
	for _, name := range names {
		mark := " "
		if name == current {
			mark = "*"
		}
		var f ClientFlags
		f.RegisterWithoutJSON(new(cobra.Command))
		f.context = name
		if err := f.UseContext(); err != nil {
			return err
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", mark, name, strings.Join(f.Servers, ","))
	}
	return w.Flush()
}

// UseContext fills in the flags from the selected context. Only a command that reads them before it connects needs this.
func (f *ClientFlags) UseContext() error {
	name := f.context
	if name == "" {
		if _, name = contexts(); name == "" || f.Flags.Changed("server") || os.Getenv("HA_DISPATCHER_SERVERS") != "" {
			return nil
		}
	}
	path, err := contextPath(name)
	if err != nil {
		return err
	}
	for _, secret := range []string{"token-file", "ca"} { // those in the environment are for another cluster
		if !f.Flags.Changed(secret) {
			if err := f.Flags.Lookup(secret).Value.Set(""); err != nil {
				return err
			}
		}
	}
	if _, err = ApplyConfigFile(path, f.Flags, newContextAdd()); errors.Is(err, fs.ErrNotExist) {
		return unknownContext(name)
	}
	return err
}
