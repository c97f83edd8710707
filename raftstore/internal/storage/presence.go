package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Writes to an open file succeed even after the file has been deleted, moved or mounted over. The node would then
// acknowledge entries and votes that its next start cannot find. So it checks that the paths of its files still lead to
// the files that it has open, and stops if one does not.

// checkAllInterval is how often an append checks all files, and not just the one that it has written.
const checkAllInterval = 50 * time.Millisecond

// neededFile is a file that the next start must find.
type neededFile struct {
	path string      // absolute
	info fs.FileInfo // nil if any file of that name will do
}

// isGone reports whether the path leads to no file, or to a different one. It ignores errors that prove neither, such
// as those of a failing disk.
func (f *neededFile) isGone() bool {
	durable.Access(f.path)
	if f.isUnchanged() {
		return false
	}
	current, err := os.Stat(f.path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ESTALE)
	}
	return f.info != nil && !os.SameFile(f.info, current)
}

// neededFiles is a set of files that the next start must find. It is safe for concurrent use, and its zero value is empty.
type neededFiles struct {
	byPath sync.Map                   // from the absolute path to *neededFile
	tail   atomic.Pointer[neededFile] // the file to which the log appends
}

// addName adds a path at which any file will do, for a file that the node itself replaces.
func (n *neededFiles) addName(path string) { n.put(path, nil) }

// add adds the file that is currently at path.
func (n *neededFiles) add(path string) *neededFile {
	info, _ := os.Stat(path) // without it, only the name is checked
	return n.put(path, info)
}

// addTail is like add, for the file to which the log appends from now on.
func (n *neededFiles) addTail(path string) { n.tail.Store(n.add(path)) }

// put adds or replaces the entry for path, and returns it. info may be nil; see neededFile.
func (n *neededFiles) put(path string, info fs.FileInfo) *neededFile {
	f := &neededFile{absolutePath(path), info}
	n.byPath.Store(f.path, f)
	return f
}

// forget removes a path from the set. It must be called before the node deletes the file, or a concurrent check would fail.
func (n *neededFiles) forget(path string) { n.byPath.Delete(absolutePath(path)) }

// absolutePath returns a form of path that stays valid if the program changes its working directory.
func absolutePath(path string) string {
	if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(path) {
		return dir + string(filepath.Separator) + path // filepath.Join would resolve ".." without regard to links
	}
	return path
}

// isMissing reports whether f is gone although it is still needed. f may be nil.
func (n *neededFiles) isMissing(f *neededFile) bool {
	if f == nil || !f.isGone() {
		return false
	}
	current, _ := n.byPath.Load(f.path) // the node itself may have deleted it in the meantime
	return current == f
}

// presenceChecker checks the files of a running node. Once a check has failed, all later ones fail with the same error.
type presenceChecker struct {
	files   *neededFiles
	onGone  func(error) // called once, with the first failure
	failure atomic.Pointer[error]

	lastFullCheck time.Time // used only by checkAfterAppend
}

// newPresenceChecker returns a checker for the log's files, to which it adds the stable store and node.json.
func newPresenceChecker(d *Dir, logFiles *neededFiles, onGone func(error)) *presenceChecker {
	logFiles.add(filepath.Join(d.Path, votesFile))
	logFiles.addName(filepath.Join(d.Path, metaFile))
	return &presenceChecker{files: logFiles, onGone: onGone}
}

// checkAll checks every needed file. p may be nil.
func (p *presenceChecker) checkAll() (err error) {
	if p == nil { // the node is not running
		return nil
	}
	// A failure is permanent, so the last result includes the earlier ones.
	for _, f := range p.files.byPath.Range {
		err = p.check(f.(*neededFile))
	}
	return err
}

// checkAfterAppend checks the file that has just been written, and all others once per checkAllInterval. Only the log's
// writer calls it. p may be nil.
func (p *presenceChecker) checkAfterAppend() error {
	if p == nil { // the node is not running
		return nil
	}
	if time.Since(p.lastFullCheck) < checkAllInterval {
		return p.check(p.files.tail.Load())
	}
	p.lastFullCheck = time.Now()
	return p.checkAll()
}

// check returns the error of an earlier failure, or else fails if f is missing. f may be nil.
func (p *presenceChecker) check(f *neededFile) error {
	if err := p.failure.Load(); err != nil {
		return *err
	}
	if p.files.isMissing(f) {
		return p.fail(f.path)
	}
	return nil
}

// fail records that path is gone, and returns the error for it. The first failure is passed to onGone.
func (p *presenceChecker) fail(path string) error {
	err := fmt.Errorf("%w: %s was deleted, moved or replaced; put it back if you can, and start the node again; "+
		"it then checks its data, and copies what it has lost from the other nodes or says what to do", errs.ErrDataDirGone, path)
	if p.failure.CompareAndSwap(nil, &err) && p.onGone != nil {
		p.onGone(err)
	}
	return err
}

// CheckFiles calls Config.OnGone if one of the node's files has disappeared. The latest snapshot is an exception,
// because the node can take a new one: its loss is reported on SnapshotStore.Unreadable.
func (s *Storage) CheckFiles() {
	if s.Dir.presence.checkAll() != nil {
		return
	}
	if id := s.Snapshots.latestID.Load(); id != nil {
		for _, name := range []string{stateFile, snapshotMetaFile} {
			if f := (neededFile{path: filepath.Join(s.Snapshots.dir, *id, name)}); f.isGone() {
				s.Snapshots.reportUnreadable(*id, fs.ErrNotExist)
			}
		}
	}
}
