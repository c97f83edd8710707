package operator

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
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

func (s *session) log(set *flag.FlagSet) action {
	only := set.Uint64("index", 0, "print only the commands in the log entry with this `index`")
	return s.offline(set, func(node *nodeadmin.Stopped) error {
		return node.Inspect(func(info raftstore.Info) error {
			return printLog(s.out, node, info, *only)
		})
	})
}

// logLine is a line of the log command.
type logLine struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	typed.CommandSummary
}

// printLog prints one entry, or all if only is 0.
func printLog(to io.Writer, node *nodeadmin.Stopped, info raftstore.Info, only uint64) (err error) {
	log, err := openLog(node)
	if err != nil {
		return err
	}
	defer log.Close()
	first, last := log.first, log.last
	if only != 0 {
		index, ok := log.find(only)
		if !ok {
			return fmt.Errorf("this node's log has the entries %d to %d, but not %d", info.FirstIndex, info.LastIndex, only)
		}
		first, last = index, index
	}
	out := bufio.NewWriter(to)
	defer func() { err = cmp.Or(err, out.Flush()) }()
	lines := json.NewEncoder(out)
	for index := max(first, 1); index <= last; index++ {
		var entry raft.Log
		if err := log.Files.Log.GetLog(index, &entry); err != nil {
			return fmt.Errorf("log entry %d: %w", log.shown(index), err)
		}
		for _, d := range describe(&entry) {
			if err := lines.Encode(logLine{log.shown(index), entry.Term, d}); err != nil {
				return err
			}
		}
	}
	return nil
}

// describe returns what a log entry does to the state.
func describe(entry *raft.Log) (all []typed.CommandSummary) {
	if entry.Type != raft.LogCommand {
		return nil
	}
	switch format.EntryKind(entry) {
	case format.EntryCommand:
		all = append(all, typed.Summarize(entry.Data)...)
	case format.EntryProposalBatch:
		commands, _ := proposal.DecodeList(entry.Data) // its checksum was verified
		for _, command := range commands {
			all = append(all, typed.Summarize(command)...)
		}
	case format.EntryRestore:
		all = append(all, typed.CommandSummary{Type: "restore"})
	}
	return all
}

func (s *session) state(set *flag.FlagSet) action {
	before := set.Uint64("before", 0, "print the state that the commands in the log entry with this `index` find")
	return s.offline(set, func(node *nodeadmin.Stopped) error {
		return node.Replay(func(info raftstore.Info, m raftstore.Machine) error {
			log, err := openLog(node)
			if err != nil {
				return err
			}
			log.Close()
			if index, ok := log.find(*before); ok {
				*before = log.shown(index)
			}
			if *before != 0 && *before <= info.SnapshotIndex {
				return fmt.Errorf("this node's latest snapshot is of entry %d, so -before must be higher", info.SnapshotIndex)
			}
			state, err := (&replay{Machine: m, before: cmp.Or(*before, math.MaxUint64)}).run(node)
			if err != nil {
				return err
			}
			return s.show(true, state, nil)
		})
	})
}

// replay is a machine that ignores the log from one command on, and keeps its own snapshot.
type replay struct {
	raftstore.Machine
	before   uint64
	ended    bool
	applying uint64 // the index of the running command, or 0
	snapshot bytes.Buffer
}

func (r *replay) run(node *nodeadmin.Stopped) (state json.RawMessage, err error) {
	defer func() {
		if r.applying != 0 {
			err = fmt.Errorf("log entry %d cannot be applied: %v; to see the state before that entry, "+
				"add -before %[1]d", r.applying, recover())
		}
	}()
	if err := raftstore.ExportSnapshot(node.DataDir, node.KeyFile, "", r, io.Discard); err != nil {
		return nil, err
	}
	return typed.ExtractState(r.snapshot.Bytes())
}

func (r *replay) Apply(e raftstore.Entry) []byte {
	r.ended = r.ended || e.Index >= r.before
	if r.ended {
		return nil
	}
	r.applying = e.Index
	result := r.Machine.Apply(e)
	r.applying = 0
	return result
}

func (r *replay) Restore(from io.Reader) error {
	if r.ended {
		return nil
	}
	return r.Machine.Restore(from)
}

// Snapshot keeps the state, and returns an empty snapshot for the archive that nobody reads.
func (r *replay) Snapshot() (raftstore.Snapshot, error) {
	if r.snapshot.Len() > 0 {
		return noSnapshot{}, nil
	}
	state, err := r.Machine.Snapshot()
	if err != nil {
		return nil, err
	}
	defer state.Release()
	_, err = state.WriteTo(&r.snapshot)
	return noSnapshot{}, err
}

type noSnapshot struct{}

func (noSnapshot) WriteTo(io.Writer) (int64, error) { return 0, nil }
func (noSnapshot) Release()                         {}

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
