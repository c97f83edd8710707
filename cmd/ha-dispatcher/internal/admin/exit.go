package admin

import (
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// withUsageCode gives an error of package nodeadmin its exit code.
func withUsageCode(err error) error {
	if errors.As(err, new(nodeadmin.UsageError)) {
		return cli.WithExitCode(cli.ExitUsage, err)
	}
	return err
}

// explain adds advice and an exit code to an error of package nodeadmin.
func explain(err error) error { return withUsageCode(nodeadmin.WithKeyAdvice(err)) }
