// Package admin implements the commands for operators: cluster, agents, queue, user, token, tls and migrate.
//
// The rules for administering nodes, backups and certificates are in package nodeadmin, which raftstore/operator
// uses too. This package adds the flags, the help, the output and the exit codes.
package admin

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// Commands returns the commands for operating a cluster.
func Commands() []*cobra.Command {
	return []*cobra.Command{newCluster(), newAgents(), newQueue(), newUser(), newToken(), newTLS(), newMigrate()}
}

// withUsageCode gives err the exit code cli.ExitUsage if it is a nodeadmin.UsageError.
func withUsageCode(err error) error {
	if errors.As(err, new(nodeadmin.UsageError)) {
		return cli.WithExitCode(cli.ExitUsage, err)
	}
	return err
}

// explainAdminError adds a hint about a missing encryption key, and an exit code, to an error of package nodeadmin.
func explainAdminError(err error) error { return withUsageCode(nodeadmin.WithKeyAdvice(err)) }
