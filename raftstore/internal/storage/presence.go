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

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Writes to an open file succeed even if it has been deleted, moved or mounted over. But the next start would not find
// them. So a node checks that its paths still lead to its files.

// checkAllEvery is how often an append checks all files, and not just the one that it has written.
const checkAllEvery = 50 * time.Millisecond

// neededFile is a file that the next start must find.
type neededFile struct {
	path string
	info fs.FileInfo // nil if any file of that name will do
}

// gone ignores errors that prove nothing, such as those of a failing disk.
func (f *neededFile) gone() bool {
	if f.isUnchanged() {
		return false
	}
	now, err := os.Stat(f.path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ESTALE)
	}
	return f.info != nil && !os.SameFile(f.info, now)
}

// neededFiles is safe for concurrent use. Its zero value is empty.
type neededFiles struct {
	byPath sync.Map                   // of *neededFile
	tail   atomic.Pointer[neededFile] // the one that gets the appends
}

// addName adds a path whose file may change.
func (n *neededFiles) addName(path string) { n.put(path, nil) }

// add adds the file that is at a path now.
func (n *neededFiles) add(path string) *neededFile {
	info, _ := os.Stat(path) // without it, only the name is checked
	return n.put(path, info)
}

func (n *neededFiles) addTail(path string) { n.tail.Store(n.add(path)) }

func (n *neededFiles) put(path string, info fs.FileInfo) *neededFile {
	f := &neededFile{absolute(path), info}
	n.byPath.Store(f.path, f)
	return f
}

// forget must be called before the node deletes a file.
func (n *neededFiles) forget(path string) { n.byPath.Delete(absolute(path)) }

// absolute keeps a path valid if the program changes its working directory.
func absolute(path string) string {
	if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(path) {
		return dir + string(filepath.Separator) + path // filepath.Join would resolve ".." without regard to links
	}
	return path
}

func (n *neededFiles) lacks(f *neededFile) bool {
	if f == nil || !f.gone() {
		return false
	}
	current, _ := n.byPath.Load(f.path) // it may have been forgotten meanwhile
	return current == f
}

// presence checks the files of a running node. Once a check has failed, all later ones do.
type presence struct {
	files   *neededFiles
	onGone  func(error)
	failure atomic.Pointer[error]

	checkedAll time.Time // by checkAfterAppend
}

// newPresence adds the directory's other files to those of its log.
func newPresence(d *Dir, ofLog *neededFiles, onGone func(error)) *presence {
	votes := votesFile
	if d.Info().hasFormat1Files() {
		votes = format1Votes
	}
	ofLog.add(filepath.Join(d.Path, votes))
	ofLog.addName(filepath.Join(d.Path, metaFile))
	return &presence{files: ofLog, onGone: onGone}
}

func (p *presence) checkAll() (err error) {
	if p == nil { // the node is not running
		return nil
	}
	for _, f := range p.files.byPath.Range {
		err = p.check(f.(*neededFile))
	}
	return err
}

// checkAfterAppend checks the file that has been written, and now and then all others. Only the log's writer calls it.
func (p *presence) checkAfterAppend() error {
	if p == nil { // the node is not running
		return nil
	}
	if time.Since(p.checkedAll) < checkAllEvery {
		return p.check(p.files.tail.Load())
	}
	p.checkedAll = time.Now()
	return p.checkAll()
}

func (p *presence) check(f *neededFile) error {
	if err := p.failure.Load(); err != nil {
		return *err
	}
	if p.files.lacks(f) {
		return p.fail(f.path)
	}
	return nil
}

func (p *presence) fail(path string) error {
	err := fmt.Errorf("%w: %s was deleted, moved or replaced; put it back if you can, and start the node again; "+
		"it then checks its data, and copies what it has lost from the other nodes or says what to do", errs.ErrDataDirGone, path)
	if p.failure.CompareAndSwap(nil, &err) && p.onGone != nil {
		p.onGone(err)
	}
	return err
}

// CheckFiles calls Config.OnGone if a file has disappeared. A missing snapshot is taken again instead.
func (s *Storage) CheckFiles() {
	if s.Dir.presence.checkAll() != nil {
		return
	}
	if id := s.Snapshots.latest.Load(); id != nil {
		for _, name := range []string{stateFile, description} {
			if f := (neededFile{path: filepath.Join(s.Snapshots.dir, *id, name)}); f.gone() {
				s.Snapshots.reportUnreadable(*id, fs.ErrNotExist)
			}
		}
	}
}
