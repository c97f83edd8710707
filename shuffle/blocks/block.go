package blocks

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Block is a range of an open file. The zero Block is empty.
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

// ReadAt reads into p, starting at off within the block. If the file has been
// truncated meanwhile, it returns io.ErrUnexpectedEOF.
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

// file is an open regular file shared by several blocks and the cache. It is
// closed when the last of them releases it.
type file struct {
	f    *os.File
	fd   int
	refs atomic.Int32
	used atomic.Int64 // time of last use on the store's coarse clock
}

func (f *file) stat(st *unix.Stat_t) error {
	for {
		if err := unix.Fstat(f.fd, st); err != unix.EINTR {
			return err
		}
	}
}

func (f *file) release() {
	if f.refs.Add(-1) == 0 {
		f.f.Close()
	}
}

// openFile opens a regular file of an executor for reading. O_NONBLOCK prevents a FIFO
// in its place from blocking us forever.
func (s *Store) openFile(loc *Location, name string) (*file, unix.Stat_t, error) {
	var st unix.Stat_t
	i, rel := loc.find(name)
	var f *os.File
	for {
		root, err := s.root(loc, i)
		if err != nil {
			return nil, st, err
		}
		f, err = root.OpenFile(rel, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if errors.Is(err, os.ErrClosed) {
			continue // the cache dropped it meanwhile
		}
		if err != nil {
			return nil, st, err
		}
		break
	}
	of := &file{f: f, fd: int(f.Fd())}
	of.refs.Store(1)
	if err := of.stat(&st); err != nil {
		f.Close()
		return nil, st, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		f.Close()
		return nil, st, fmt.Errorf("%s is not a regular file", rel)
	}
	return of, st, nil
}
