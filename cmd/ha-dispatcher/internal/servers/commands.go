// Package servers implements the commands that run a server: serve, shuffle-service and executor. 'config check' is
// here too, because it checks the flags of serve.
package servers

import "github.com/spf13/cobra"

// Commands returns the commands that run a server, and 'config'. A node reports the version of the root command.
func Commands() []*cobra.Command {
	return []*cobra.Command{newServe(), newConfig(), newShuffleService(), newExecutor()}
}
