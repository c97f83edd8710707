package operator

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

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

func (noSnapshot) Release() {}

// stoppedLog is the log of a stopped node.
type stoppedLog struct {
	*storage.OfflineStorage
	first, last uint64              // raft's indexes; 0 if it is empty
	shown       func(uint64) uint64 // turns one of those into the index that users see
}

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

// find returns raft's index of an entry. It also accepts that index itself, because some messages name it. An offset is
// larger than any log, so the two cannot be confused.
func (l *stoppedLog) find(wanted uint64) (index uint64, ok bool) {
	for i := max(l.first, 1); i <= l.last; i++ {
		if i == wanted || l.shown(i) == wanted {
			return i, true
		}
	}
	return 0, false
}
