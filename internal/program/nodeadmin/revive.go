package nodeadmin

import (
	"errors"
	"fmt"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Revive lets a node start again that has stopped because a recovery replaced its cluster.
func (n Stopped) Revive(out io.Writer) error {
	replaced, err := raftstore.Revive(n.DataDir)
	if errors.Is(err, raftstore.ErrLocked) {
		return fmt.Errorf("%w; stop the node first", err)
	}
	if err != nil {
		return err
	}
	if replaced {
		fmt.Fprintf(out, "%s: the node's cluster now ignores all recoveries so far; start the node as usual\n", n.DataDir)
	} else {
		fmt.Fprintf(out, "%s: the node is not marked as replaced, so there was no stop to undo. It stays in its present cluster, "+
			"and will ignore any earlier recovery of that cluster that it hears of\n", n.DataDir)
	}
	return KeepOwner(n.DataDir)
}
