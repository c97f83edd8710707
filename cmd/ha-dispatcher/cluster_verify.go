package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/wording"
)

func newVerify() *cobra.Command {
	c := appVerb("verify", "Check that all nodes have the same state", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			if _, err := cl.Cluster(ctx); err != nil { // finds a server that responds; Verify would wait minutes for each
				return err
			}
			v, err := cl.Verify(ctx)
			if errors.Is(err, client.ErrNotOffered) {
				return &exitError{exitUnavailable, err}
			}
			if err != nil {
				return err
			}
			if err := show(asJSON, v, func(w io.Writer) { printVerification(w, v) }); err != nil {
				return err
			}
			return verificationError(v)
		})
	c.Long = `Compares checksums of the nodes' states at one log index. It changes nothing and does not hold up
submissions. The leader also does this regularly, and 'cluster health' reports what either has found.

Exit codes: 0, all nodes agree; 1, states differ; 3, no difference was found, but not all nodes could be
compared, because they are down, are catching up or run another release.`
	return c
}

func printVerification(w io.Writer, v *api.Verification) {
	fmt.Fprintln(w, "ID\tINDEX\tCHECKSUM\tRESULT")
	for _, n := range v.Nodes {
		result := "ok"
		switch {
		case n.Differs:
			result = "differs"
		case n.Skipped != "":
			result = "skipped: " + plain(n.Skipped)
		case len(v.Nodes) > 1 && !slices.ContainsFunc(v.Nodes, func(o api.NodeChecksum) bool { return o.ID != n.ID && o.Checksum != "" }):
			result = "nothing to compare with"
		}
		fmt.Fprintf(w, "%s\t%d\t%.16s\t%s\n", n.ID, v.Index, cmp.Or(n.Checksum, "-"), result)
	}
}

// verificationError returns nil if all nodes agree.
func verificationError(v *api.Verification) error {
	var differ, skipped []string
	for _, n := range v.Nodes {
		if n.Differs {
			differ = append(differ, n.ID)
		} else if n.Skipped != "" {
			skipped = append(skipped, n.ID)
		}
	}
	switch {
	case len(differ) > 0:
		return &exitError{exitFailed, fmt.Errorf("the state differs on %s; %s", strings.Join(differ, ", "), wording.RepairDifference)}
	case len(skipped) > 0:
		return &exitError{exitUnavailable, fmt.Errorf("%s could not be compared; try again when all nodes are healthy and run the same release", strings.Join(skipped, ", "))}
	}
	return nil
}
