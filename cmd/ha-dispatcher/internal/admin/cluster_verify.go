package admin

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// newVerify returns the 'cluster verify' command.
func newVerify() *cobra.Command {
	c := clusterCommand("verify", "Check that all nodes have the same state", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			// Find a responsive server first, because Verify would wait minutes for one that hangs.
			if _, err := cl.Cluster(ctx); err != nil {
				return err
			}
			v, err := cl.Verify(ctx)
			if errors.Is(err, client.ErrNotOffered) {
				return cli.WithExitCode(cli.ExitUnavailable, err)
			}
			if err != nil {
				return err
			}
			if err := cli.Show(asJSON, v, func(w io.Writer) { printVerification(w, v) }); err != nil {
				return err
			}
			return verificationError(v)
		})
	c.Long = `Checks that all nodes have the same state, by comparing checksums. It changes nothing and does not hold up submissions.
The leader also runs this check regularly, and 'cluster health' reports what any check has found. The exit code is:

  0  all nodes agree
  1  the states differ
  3  no difference was found, but some nodes are down, are catching up or run another release`
	c.Example = "  ha-dispatcher cluster verify"
	return c
}

func printVerification(w io.Writer, v *api.Verification) {
	nodeadmin.PrintVerification(w, verificationOf(v))
}

// verificationOf converts the API's result to the type that package nodeadmin works on.
func verificationOf(v *api.Verification) raftstore.Verification {
	out := raftstore.Verification{Index: v.Index}
	for _, n := range v.Nodes {
		out.Members = append(out.Members, raftstore.MemberChecksum{
			ID: n.ID, Checksum: n.Checksum, Skipped: cli.Plain(n.Skipped), Differs: n.Differs,
		})
	}
	return out
}

// verificationError returns nil if all nodes were compared and agree. Otherwise, the exit code is cli.ExitFailed if
// their states differ, and cli.ExitUnavailable if some could not be compared.
func verificationError(v *api.Verification) error {
	differs, err := nodeadmin.CheckVerification(verificationOf(v), wording.StateDiffersAdvice)
	switch {
	case differs:
		return cli.WithExitCode(cli.ExitFailed, err)
	case err != nil:
		return cli.WithExitCode(cli.ExitUnavailable, err)
	}
	return nil
}
