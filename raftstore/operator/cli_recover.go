package operator

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has the subcommand recover, for a cluster that has lost its majority, or whose log has a command that makes apply panic.

// recover turns a stopped node into a new cluster. Without -yes, it only reports how far the node's log goes, so that
// the operator can choose the best survivor, and which commands it would leave out.
func (inv *invocation) recover(set *flag.FlagSet) action {
	peerList := set.String("peers", "", "the new members, usually only this node: `id=host:port,...` (default with -skip-panics: the voters)")
	skipPanics := skipPanicsFlag(set)
	yes := set.Bool("yes", false, "confirm that the other nodes are lost for good, or stopped")
	return inv.offlineAction(set, func(node *nodeadmin.Stopped) error {
		keepVoters := *skipPanics && *peerList == ""
		peers, list, err := newMembers(node, *peerList, keepVoters)
		if err != nil {
			return err
		}
		if *skipPanics {
			if found, err := inv.skipPanickingCommands(node, inv.out); err != nil || !found {
				return cmp.Or(err, errNothingToSkip)
			}
		}
		fmt.Fprintln(inv.messages, pauseNote)
		if keepVoters && !*yes {
			return node.Preview("nothing has changed; stop all nodes, and add -yes on every voter")
		}
		if err := node.Recover(peers, *yes); err != nil {
			return err
		}
		fmt.Fprintf(inv.out, "%s: the members are now %s\n", node.DataDir, list)
		return nil
	})
}

// errNothingToSkip refuses a rescue that could give the node another state or another cluster ID than the other voters get.
var errNothingToSkip = errors.New("no command in this node's log makes this release panic, so nothing was changed. " +
	"If you have rescued the node already, start it. If its log lacks the command, rescue and start the other voters; " +
	"only once they serve, move this node's data directory away, and start it empty")

// newMembers returns the members after a recovery, also in the form of -peers: the node's voters, or those in peerList.
func newMembers(node *nodeadmin.Stopped, peerList string, keepVoters bool) (peers []raftstore.Peer, list string, err error) {
	if keepVoters {
		err = node.Inspect(func(info raftstore.Info) error { peers, list = votersOf(info); return nil })
		return peers, list, err
	}
	peers, err = parsePeers(peerList)
	return peers, peerList, cmp.Or(checkRequired("peers", peerList), err)
}

// votersOf returns the voters that a stopped node knows, also in the form of -peers.
func votersOf(info raftstore.Info) (voters []raftstore.Peer, list string) {
	for _, m := range info.Members {
		if m.Voter {
			voters, list = append(voters, raftstore.Peer{ID: m.ID, Addr: m.Addr}), list+","+m.ID+"="+m.Addr
		}
	}
	return voters, strings.TrimPrefix(list, ",")
}

// skipPanicsFlag defines -skip-panics.
func skipPanicsFlag(set *flag.FlagSet) *bool {
	return set.Bool("skip-panics", false, "leave out and print the commands in the log that make apply panic, and disable their kinds")
}

// maxSkipped limits the commands that -skip-panics leaves out. Each costs a replay, and so many suggest that more will follow.
const maxSkipped = 100

// skipPanickingCommands finds the commands that make apply panic, prints them, and makes node's later replays leave them out and
// switch their kinds off. It reports whether there are any.
func (inv *invocation) skipPanickingCommands(node *nodeadmin.Stopped, out io.Writer) (found bool, _ error) {
	type rescuable interface{ UseRescue(*typed.Rescue) }
	newMachine, rescue := node.Machine, new(typed.Rescue)
	if newMachine == nil {
		return false, nodeadmin.ErrNoMachine
	}
	if _, ok := newMachine().(rescuable); !ok {
		return false, console.Usagef("-skip-panics is only for a program that uses raftstore.Replicate")
	}
	node.Machine = func() raftstore.Machine {
		m := newMachine()
		m.(rescuable).UseRescue(rescue)
		return m
	}
	for known := range maxSkipped + 1 {
		err := node.Replay(func(_ raftstore.Info, m raftstore.Machine) error {
			return raftstore.ExportSnapshot(node.DataDir, node.KeyFile, "", m, io.Discard)
		})
		if len(rescue.Skipped) > known {
			continue
		}
		for _, skipped := range rescue.Skipped {
			if err == nil {
				err = json.NewEncoder(out).Encode(skipped)
			}
		}
		if err == nil {
			inv.explainRescue(rescue)
		}
		return known > 0, err
	}
	return true, fmt.Errorf("more than %d commands make apply panic, so nothing was changed; use a release that handles them", maxSkipped)
}

// explainRescue says which kinds a rescue switches off, and which can still make apply panic.
func (inv *invocation) explainRescue(rescue *typed.Rescue) {
	if len(rescue.Disabled) > 0 {
		printDisabled(inv.messages, "note: afterward, ", rescue.Disabled)
	}
	if len(rescue.StillOn) > 0 {
		fmt.Fprintln(inv.messages, "warning: the results of deliveries and the events of tasks cannot be switched off, "+
			"so these kinds may panic again:", strings.Join(rescue.StillOn, ", "))
	}
}
