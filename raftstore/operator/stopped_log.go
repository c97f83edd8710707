package operator

import (
	"cmp"
	"errors"
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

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
