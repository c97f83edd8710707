package textfile

import (
	"fmt"
	"io"
	"io/fs"
	"os"
)

// MaxSize is the size of the largest file that is read whole. It leaves 26 KiB for each of 10,000 schedules.
const MaxSize = 256 << 20

var errTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB", MaxSize>>20)

// ReadRaw is [os.ReadFile] for files of at most MaxSize bytes.
func ReadRaw(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f)
}

// ReadAll is ReadRaw for an open file, which may be a pipe or a device that never ends.
func ReadAll(f *os.File) ([]byte, error) {
	tooLarge := &fs.PathError{Op: "read", Path: f.Name(), Err: errTooLarge}
	if info, err := f.Stat(); err == nil && info.Size() > MaxSize {
		return nil, tooLarge
	}
	raw, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if len(raw) > MaxSize {
		return nil, tooLarge
	}
	return raw, err
}
