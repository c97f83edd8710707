package operator

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the operations that switch a kind off and on. They are not in package nodeadmin, because the dispatcher has no kinds.

var (
	disableOperation = kindOperation(func(ctx context.Context, node *raftstore.Store, r nodeadmin.Request) error {
		return node.DisableKind(ctx, r.ID)
	})
	enableOperation = kindOperation(enable)
)

// enable switches a kind on, unless a rollout is under way. The kind's timers would then fire on nodes that still panic.
func enable(ctx context.Context, node *raftstore.Store, r nodeadmin.Request) error {
	var first raftstore.Member
	for _, m := range node.Status().Members {
		switch {
		case r.MixedBuilds, m.Build == "": // the latter has not been heard from
		case first.ID == "":
			first = m
		case m.Build != first.Build || m.Version != first.Version:
			return fmt.Errorf("nothing has changed, because %s and %s run different builds, and one may lack the fix; "+
				"finish the rollout first, or add -mixed-builds", first.ID, m.ID)
		}
	}
	return node.EnableKind(ctx, r.ID)
}

func mixedBuildsFlag(set *flag.FlagSet, _ *nodeadmin.Command, r *nodeadmin.Request) {
	set.BoolVar(&r.MixedBuilds, "mixed-builds", false, "switch the kind on although the members run different builds")
}

// kindOperation returns an operation that calls change, and prints the kinds that are then off.
func kindOperation(change func(context.Context, *raftstore.Store, nodeadmin.Request) error) *nodeadmin.Operation {
	return &nodeadmin.Operation{
		Run: func(ctx context.Context, node *raftstore.Store, r nodeadmin.Request) (any, error) {
			return nil, change(ctx, node, r)
		},
		Print: func(c nodeadmin.Command, response []byte) error {
			var st status
			if err := json.Unmarshal(response, &st); err != nil {
				return unknownOutcome(err)
			}
			printDisabled(c.Out, "", st.DisabledKinds)
			return nil
		},
	}
}

// printDisabled prints a line that names the kinds that are off.
func printDisabled(to io.Writer, prefix string, kinds []string) {
	if len(kinds) == 0 {
		fmt.Fprintln(to, prefix+"no kind is off")
		return
	}
	fmt.Fprintf(to, "%sthese kinds are off until 'cluster enable', so their requests are refused and their timers wait: %s\n",
		prefix, console.Plain(strings.Join(kinds, ", ")))
}
