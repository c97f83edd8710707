package operator

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has the subcommands log and state, which show what a stopped node or a backup has. Users see external
// indexes, which differ from raft's own after some restores and recoveries.

// log prints the commands in a stopped node's log.
func (inv *invocation) log(set *flag.FlagSet) action {
	onlyIndex := set.Uint64("index", 0, "print only the commands in the log entry with this `index`")
	return inv.offlineAction(set, func(node *nodeadmin.Stopped) error {
		return node.Inspect(func(info raftstore.Info) error {
			return printLog(inv.out, node, info, *onlyIndex)
		})
	})
}

// logLine is one line of the output of the subcommand log. A log entry with several commands gives several lines.
type logLine struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	typed.CommandSummary
}

// printLog prints the commands in the log entry at onlyIndex, or in all entries if onlyIndex is 0.
func printLog(to io.Writer, node *nodeadmin.Stopped, info raftstore.Info, onlyIndex uint64) (err error) {
	log, err := openLog(node)
	if err != nil {
		return err
	}
	defer log.Close()
	first, last := log.first, log.last
	if onlyIndex != 0 {
		index, ok := log.find(onlyIndex)
		if !ok {
			return fmt.Errorf("this node's log has the entries %d to %d, but not %d", info.FirstIndex, info.LastIndex, onlyIndex)
		}
		first, last = index, index
	}
	out := bufio.NewWriter(to)
	defer func() { err = cmp.Or(err, out.Flush()) }()
	encoder := json.NewEncoder(out)
	for index := max(first, 1); index <= last; index++ {
		var entry raft.Log
		if err := log.Files.Log.GetLog(index, &entry); err != nil {
			return fmt.Errorf("log entry %d: %w", log.externalIndex(index), err)
		}
		for _, summary := range summarizeEntry(&entry) {
			if err := encoder.Encode(logLine{log.externalIndex(index), entry.Term, summary}); err != nil {
				return err
			}
		}
	}
	return nil
}

// summarizeEntry returns a summary of each command in a log entry. Entries that don't change the program's state have
// none.
func summarizeEntry(entry *raft.Log) (summaries []typed.CommandSummary) {
	if entry.Type != raft.LogCommand {
		return nil
	}
	switch format.EntryKind(entry) {
	case format.EntryCommand:
		summaries = append(summaries, typed.Summarize(entry.Data)...)
	case format.EntryProposalBatch:
		commands, _ := proposal.DecodeList(entry.Data) // reading the entry has verified its checksum
		for _, command := range commands {
			summaries = append(summaries, typed.Summarize(command)...)
		}
	case format.EntryRestore:
		if _, isSwitch := format.SwitchOf(entry); isSwitch {
			return []typed.CommandSummary{{Type: "switch"}}
		}
		summaries = append(summaries, typed.CommandSummary{Type: "restore"})
	}
	return summaries
}

// state prints the state in a backup, or that of a stopped node.
func (inv *invocation) state(set *flag.FlagSet) action {
	before := set.Uint64("before", 0, "print the state that the commands in the log entry with this `index` find")
	node := inv.stoppedFlags(set)
	return func(_ context.Context, args []string) (err error) {
		var state json.RawMessage
		switch {
		case len(args) == 0 && node.DataDir != "":
			state, err = stateOfNode(node, *before)
		case len(args) == 0:
			err = console.Usagef("-data-dir is required, unless you name a backup")
		case node.DataDir != "" || *before != 0:
			err = console.Usagef("-data-dir and -before are for a stopped node, so they cannot be used with a backup")
		default:
			state, err = stateOfBackup(node.Files, args[0])
		}
		if err != nil {
			return err
		}
		return console.PrintJSON(inv.out, state)
	}
}

// stateOfNode replays the log of a stopped node on its latest snapshot. It stops at the entry before, unless that is 0.
func stateOfNode(node *nodeadmin.Stopped, before uint64) (state json.RawMessage, err error) {
	err = node.Replay(func(_ raftstore.Info, m raftstore.Machine) error {
		log, err := openLog(node)
		if err != nil {
			return err
		}
		log.Close() // the replay opens the directory again; find and externalIndex need no open files
		// The machine sees external indexes, but -before may also be one of raft's own.
		if index, ok := log.find(before); ok {
			before = log.externalIndex(index)
		}
		state, err = (&replayMachine{Machine: m, before: cmp.Or(before, math.MaxUint64)}).run(node)
		return err
	})
	return state, err
}

// stateOfBackup verifies a backup, and returns its state in this release's types.
func stateOfBackup(files nodeadmin.Files, path string) (json.RawMessage, error) {
	if files.Machine == nil {
		return nil, nodeadmin.ErrNoMachine
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var stored bytes.Buffer
	m := &replayMachine{Machine: files.Machine()}
	if _, err = raftstore.ReadArchive(file, &stored, files.MachineName, files.KeyFile); err == nil {
		err = m.Restore(&stored)
	}
	if err == nil {
		_, err = m.Snapshot()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return typed.ExtractState(m.snapshot.Bytes())
}

// replayMachine wraps a program's machine for raftstore.ExportSnapshot. It ignores all entries from a given index
// on, and captures the resulting snapshot instead of letting it be written to an archive.
type replayMachine struct {
	raftstore.Machine
	before   uint64 // the external index of the first entry to ignore
	ended    bool   // that entry has been reached
	applying uint64 // the index of the running command, or 0; it stays set if the command panics
	snapshot bytes.Buffer
}

// run replays the node's log, and returns the state as JSON. It turns a panic of the program's apply function into an
// error that names the entry.
func (r *replayMachine) run(node *nodeadmin.Stopped) (state json.RawMessage, err error) {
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

var _ statemachine.Describer = (*replayMachine)(nil)

// Traits implements statemachine.Describer.
func (r *replayMachine) Traits() statemachine.Traits {
	return statemachine.Traits{ReplaysBefore: r.before}
}

// Apply applies a command unless the replay has ended.
func (r *replayMachine) Apply(e raftstore.Entry) []byte {
	r.ended = r.ended || e.Index >= r.before
	if r.ended {
		return nil
	}
	r.applying = e.Index
	result := r.Machine.Apply(e)
	r.applying = 0
	return result
}

// Restore ignores a restore that the log has after the end of the replay.
func (r *replayMachine) Restore(from io.Reader) error {
	if r.ended {
		return nil
	}
	return r.Machine.Restore(from)
}

// Snapshot captures the machine's first snapshot, and returns an empty one, because nobody reads the archive.
func (r *replayMachine) Snapshot() (raftstore.Snapshot, error) {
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

// noSnapshot is an empty raftstore.Snapshot.
type noSnapshot struct{}

func (noSnapshot) WriteTo(io.Writer) (int64, error) { return 0, nil }

func (noSnapshot) Release() {}

// stoppedLog is the log of a stopped node, opened for reading.
type stoppedLog struct {
	*storage.OfflineStorage
	first, last   uint64              // raft's indexes; 0 if the log is empty
	externalIndex func(uint64) uint64 // turns one of raft's indexes into the one that users see
}

// openLog opens the log of a stopped node. A log that the node would discard when it starts counts as empty. The caller
// must close it.
func openLog(node *nodeadmin.Stopped) (*stoppedLog, error) {
	files, err := storage.OpenOffline(node.DataDir, node.KeyFile, slog.New(slog.DiscardHandler))
	if missing, ok := errors.AsType[*errs.KeyError](err); ok {
		return nil, (*raftstore.KeyError)(missing)
	}
	if err != nil {
		return nil, err
	}
	first, firstErr := files.Files.Log.FirstIndex()
	last, lastErr := files.Files.Log.LastIndex()
	if err := cmp.Or(firstErr, lastErr); err != nil {
		files.Close()
		return nil, err
	}
	if files.LogIsSuperseded() {
		first, last = 0, 0
	}
	return &stoppedLog{files, first, last, files.Offsets().ExternalIndex}, nil
}

// find returns raft's index of the entry with the external index wanted. It also accepts raft's index itself, because
// some messages name that. An offset is larger than any log, so the two cannot be confused.
func (l *stoppedLog) find(wanted uint64) (index uint64, ok bool) {
	for i := max(l.first, 1); i <= l.last; i++ {
		if i == wanted || l.externalIndex(i) == wanted {
			return i, true
		}
	}
	return 0, false
}
