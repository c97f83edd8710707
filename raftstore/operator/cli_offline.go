package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// files returns the core of the verbs that work on backups.
func (s *session) files() nodeadmin.Files {
	return nodeadmin.Files{Program: nodeadmin.Program{MachineName: s.MachineName, Machine: s.Machine, Version: s.Version}, Notes: s.messages}
}

// stoppedFlags defines the flags that name a stopped node.
func (s *session) stoppedFlags(set *flag.FlagSet) *nodeadmin.Stopped {
	node := &nodeadmin.Stopped{Files: s.files()}
	set.StringVar(&node.DataDir, "data-dir", "", "data `directory` of a stopped node")
	set.StringVar(&node.KeyFile, nodeadmin.KeyFileFlag, "", "`file` with that node's keys, if its data is encrypted")
	return node
}

// offline defines a verb that needs a stopped node.
func (s *session) offline(set *flag.FlagSet, run func(*nodeadmin.Stopped) error) action {
	node := s.stoppedFlags(set)
	return func(context.Context, []string) error {
		if err := required("data-dir", node.DataDir); err != nil {
			return err
		}
		return run(node)
	}
}

func (s *session) recover(set *flag.FlagSet) action {
	list := set.String("peers", "", "the new members, usually only this node: `id=host:port,...`")
	yes := set.Bool("yes", false, "confirm that the other nodes are lost for good, or stopped")
	return s.offline(set, func(node *nodeadmin.Stopped) error {
		if err := required("peers", *list); err != nil {
			return err
		}
		peers, err := parsePeers(*list)
		if err != nil {
			return err
		}
		if !*yes {
			return node.Inspect(func(info raftstore.Info) error {
				return nodeadmin.Usagef("the log of %s ends at entry %d of term %d, and whatever only other nodes have will be lost; "+
					"use the survivor with the highest term and entry, and add -yes",
					info.NodeID, max(info.LastIndex, info.SnapshotIndex), info.LastTerm)
			})
		}
		if err := node.Recover(peers); err != nil {
			return err
		}
		fmt.Fprintf(s.out, "%s: the members are now %s\n", node.DataDir, *list)
		return nil
	})
}

func (s *session) repair(set *flag.FlagSet) action {
	dataDir := set.String("data-dir", "", "data `directory` of the stopped node")
	return func(_ context.Context, args []string) error {
		if err := required("data-dir", *dataDir); err != nil {
			return err
		}
		return nodeadmin.Repair(s.out, s.messages, *dataDir, args[0])
	}
}

func (s *session) revive(set *flag.FlagSet) action {
	yes := set.Bool("yes", false, "confirm that the recovered cluster is stopped for good")
	return s.offline(set, func(node *nodeadmin.Stopped) error {
		if !*yes {
			return nodeadmin.Usagef("stop the recovered cluster for good, or both will serve; then add -yes")
		}
		return node.Revive(s.out)
	})
}

func (s *session) certs(set *flag.FlagSet) action {
	dir := set.String("dir", "certs", "`directory` for the files; keep its ca.key secret, and do not copy it to the nodes")
	days := set.Int("days", 365, "`number` of days until the nodes' certificates expire")
	return func(_ context.Context, args []string) error {
		valid, err := nodeadmin.Validity(*days)
		if err = cmp.Or(required("dir", *dir), err); err != nil {
			return err
		}
		if err := nodeadmin.CreateCertificates(s.out, *dir, args, valid); err != nil {
			return err
		}
		fmt.Fprintln(s.out, "\nCopy the files of each node to its host, for -tls-key node.key -tls-cert node.pem -tls-ca ca.pem.")
		return nil
	}
}
