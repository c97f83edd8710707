package storage

import (
	"log"
	"os"
	"reflect"
)

// init gives the standard logger back to the program. raft-wal imports capnslog, whose init function takes over that
// logger, and with it slog's default. This package imports raft-wal, so it is initialized after capnslog, and before
// any package that uses raftstore.
func init() { restoreLogger(log.Default()) }

// restoreLogger undoes capnslog's changes, unless another package has set its own writer since.
func restoreLogger(l *log.Logger) {
	if w := reflect.TypeOf(l.Writer()); w == nil || w.PkgPath() != "github.com/coreos/pkg/capnslog" {
		return
	}
	l.SetOutput(os.Stderr)
	if l.Flags() == 0 {
		l.SetFlags(log.LstdFlags)
	}
}
