package blocks

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Block is the range of Len bytes at offset Off in an open file, which it keeps open until Close. The zero Block is
// empty.
type Block struct {
	file     *file
	Off, Len int64
}

// Close releases the file. Call it once for every block.
func (b Block) Close() {
	if b.file != nil {
		b.file.release()
	}
}

// FD returns the descriptor to read from, valid until Close; -1 for an empty
// block.
func (b Block) FD() int {
	if b.file == nil {
		return -1
	}
	return b.file.fd
}

// ReadAt implements io.ReaderAt, with off relative to the start of the block. If the file has been truncated meanwhile,
// it returns io.ErrUnexpectedEOF.
func (b Block) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 || off >= b.Len {
		return 0, io.EOF
	}
	want := int(min(int64(len(p)), b.Len-off))
	for got := 0; got < want; {
		n, err := unix.Pread(b.file.fd, p[got:want], b.Off+off+int64(got))
		switch {
		case err == unix.EINTR:
		case err != nil:
			return got, err
		case n == 0:
			return got, io.ErrUnexpectedEOF
		default:
			got += n
		}
	}
	if want < len(p) {
		return want, io.EOF
	}
	return want, nil
}

// file is an open regular file that Blocks and the Store's cache share. It counts their references, and is closed when
// the last is released. All reads specify their offset, so they can run concurrently.
type file struct {
	f        *os.File
	fd       int // the descriptor of f
	refs     atomic.Int32
	lastUsed atomic.Int64 // the value of Store.sweeps at the last use
}

// stat calls fstat(2), and retries if it is interrupted.
func (f *file) stat(st *unix.Stat_t) error {
	for {
		if err := unix.Fstat(f.fd, st); err != unix.EINTR {
			return err
		}
	}
}

// release drops one reference, and closes the file if that was the last.
func (f *file) release() {
	if f.refs.Add(-1) == 0 {
		f.f.Close()
	}
}

// openFile opens the executor's file with the given name for reading, and returns it with one reference, along with its
// status. It fails unless the file is a regular one. O_NONBLOCK prevents a FIFO in the file's place from blocking the
// call forever.
func (s *Store) openFile(loc *Location, name string) (*file, unix.Stat_t, error) {
	var st unix.Stat_t
	i, rel := loc.find(name)
	var f *os.File
	for {
		root, err := s.getRoot(loc, i)
		if err != nil {
			return nil, st, err
		}
		f, err = root.OpenFile(rel, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if errors.Is(err, os.ErrClosed) {
			continue // the cache has closed root meanwhile, so open it again
		}
		if err != nil {
			return nil, st, err
		}
		break
	}
	opened := &file{f: f, fd: int(f.Fd())}
	opened.refs.Store(1)
	if err := opened.stat(&st); err != nil {
		f.Close()
		return nil, st, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		f.Close()
		return nil, st, fmt.Errorf("%s is not a regular file", rel)
	}
	return opened, st, nil
}
