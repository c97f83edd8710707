package textfile

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"
)

// This file notices when small text files change, such as certificates and tokens.

// Watch watches a set of files that are used together. It has no goroutine: it reads the files when Changed or Reload
// is called, at most twice per second. It compares their contents, because a file can change while it is being read and
// keep the same modification time and size.
//
// A Watch is not safe for concurrent use.
type Watch struct {
	Paths []string

	lastCheck time.Time
	lastHash  [sha256.Size]byte // the hash of the contents or read errors of all files at lastCheck

	err      error    // see Err
	rejected [][]byte // the contents that caused err
}

// ErrTryAgain is wrapped by a Reload callback that rejects the contents for a reason that may pass at any time, such as
// peers that don't trust a new CA yet. Reload then keeps offering the same contents.
var ErrTryAgain = errors.New("the files will be used as soon as that changes")

// checkInterval is the minimum time between two reads of the files.
const checkInterval = time.Second / 2

// Changed reads the files, and returns their normalized contents in the order of Paths, or the first read error. It
// returns nil, nil if neither the contents nor the errors have changed since the previous read, or if that read was
// less than checkInterval ago.
func (f *Watch) Changed() (contents [][]byte, err error) {
	now := time.Now()
	if now.Sub(f.lastCheck) < checkInterval {
		return nil, nil
	}
	f.lastCheck = now
	hash := sha256.New()
	for _, path := range f.Paths {
		raw, readErr := Read(path)
		if err = cmp.Or(err, readErr); readErr != nil {
			raw = []byte(readErr.Error()) // hash the error, so that it is reported only once
		}
		fmt.Fprintln(hash, len(raw)) // the length delimits the files
		hash.Write(raw)
		contents = append(contents, raw)
	}
	previous := f.lastHash
	f.lastHash = [sha256.Size]byte(hash.Sum(nil))
	if f.lastHash == previous {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return contents, nil
}

// Reload calls use with the contents of the files if they have changed, and reports whether use has accepted them. It
// returns each error only once, so that the caller can log it; Err keeps returning it.
//
// Contents that use has rejected are offered again in two cases: after an error of CheckValid, once the certificate has
// become valid, and after ErrTryAgain, at the next call.
func (f *Watch) Reload(use func(contents [][]byte) error) (loaded bool, err error) {
	contents, err := f.Changed()
	unchanged := contents == nil && err == nil
	if unchanged {
		var notYet *notYetValidError
		becameValid := errors.As(f.err, &notYet) && !time.Now().Before(notYet.from)
		if !becameValid && !errors.Is(f.err, ErrTryAgain) {
			return false, nil
		}
		contents = f.rejected
	}
	if err == nil {
		err = use(contents)
	}
	if unchanged && err != nil && err.Error() == f.err.Error() { // already reported
		return false, nil
	}
	if f.err, f.rejected = err, nil; err != nil {
		f.rejected = contents
	}
	return err == nil, err
}

// Err returns the error that kept Reload from using the latest contents, or nil.
func (f *Watch) Err() error { return f.err }
