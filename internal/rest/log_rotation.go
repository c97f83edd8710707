package rest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file reads a task's output across log rotations.
//
// Mesos' logrotate container logger closes stdout, possibly in the middle of a line, runs logrotate, and creates
// stdout again. logrotate renames stdout.1 to stdout.2, then stdout to stdout.1, and deletes or compresses files
// as configured. So a file's number only grows, and one number may be missing for a moment.
//
// Mesos reads files by name and reveals no inode. Each read therefore overlaps the previous one, and the
// overlap shows whether the name still refers to the same file.

const (
	logOverlap       = 4 << 10                // bytes that are read again to recognize a file
	maxRotatedFiles  = 1000                   // rotated files that are searched
	maxRotationTries = 10                     // attempts at an operation that rotations interrupt
	renameDelay      = 200 * time.Millisecond // how long logrotate gets to fill a missing number
)

// errRotating means that a rotation has interrupted an operation. Callers get it only after maxRotationTries attempts.
var errRotating = errors.New("it is rotated faster than it can be read")

// logPosition is a place in the output that stays valid across rotations. The zero value is the start.
type logPosition struct {
	File     int    // the file's number when it was last seen; 0 is the current file
	Offset   int64  // in that file
	checksum uint32 // the CRC-32 of up to logOverlap bytes before Offset, which identifies the file
}

// String returns the position in the form in which clients get it and send it back.
func (p logPosition) String() string { return fmt.Sprintf("%d-%d-%x", p.File, p.Offset, p.checksum) }

// parseLogPosition is the inverse of logPosition.String. The text comes from a client, so it accepts only the canonical
// form, with numbers that are in range.
func parseLogPosition(text string) (p logPosition, ok bool) {
	_, err := fmt.Sscanf(text, "%d-%d-%x", &p.File, &p.Offset, &p.checksum)
	return p, err == nil && p.String() == text && p.File >= 0 && p.File <= maxRotatedFiles && p.Offset >= 0
}

// positionAfter returns the position at the end of data, which was read from the given file and offset. data must
// include the overlap, unless it starts at the beginning of the file.
func positionAfter(file int, offset int64, data []byte) logPosition {
	return logPosition{file, offset + int64(len(data)), crc32.ChecksumIEEE(data[max(0, len(data)-logOverlap):])}
}

// logChunk is a piece of the output.
type logChunk struct {
	Data      []byte
	Gap       string // says that output may be missing before Data, and why
	Remaining int64  // bytes after Data in the same file
}

// logReader reads stdout or stderr of one task, from the oldest rotated file to the current one. It is not safe for
// concurrent use.
type logReader struct {
	// Read returns a page of a file and the file's size, or mesosapi.ErrNotFound. Beyond the end, it returns only the
	// size.
	Read func(ctx context.Context, f mesosapi.TaskFile, offset int64) (data []byte, size int64, err error)
	File mesosapi.TaskFile // the current file; rotated ones have a suffix such as .1
	At   logPosition       // where Next continues

	warned bool // a gap at the start of the oldest file has been reported
}

// Next returns the next chunk, which has neither data nor a gap if there is nothing more for now. It returns
// mesosapi.ErrNotFound if none of the files exists.
func (r *logReader) Next(ctx context.Context) (logChunk, error) {
	if r.At.Offset == 0 {
		return r.readOldest(ctx, "")
	}
	waited := false
	for range maxRotationTries {
		c, found, err := r.resume(ctx)
		switch {
		case err != nil:
			return c, err
		case !found:
			return r.readOldest(ctx, r.lostMessage())
		case len(c.Data) > 0 || r.At.File == 0:
			return c, nil
		}
		// A rotated file has been read to its end, so continue in the next newer one.
		c, next, err := r.readSuccessor(ctx, r.At.File)
		if err != nil || len(c.Data) == 0 {
			return logChunk{}, err
		}
		if c.Gap != "" && !waited { // a number is missing, perhaps only because logrotate is renaming the files
			waited = retry.Sleep(ctx, renameDelay)
			continue
		}
		// The chunk is from the true successor only if the finished file has not been renamed in the meantime.
		more, _, same, err := r.readAt(ctx, r.At)
		if isReadFailure(err) {
			return logChunk{}, err
		}
		if same && len(more.Data) == 0 {
			r.At = next
			return c, nil
		}
	}
	return logChunk{}, errRotating
}

// lostMessage returns the Gap for a file that has disappeared before it was read to its end.
func (r *logReader) lostMessage() string {
	return "output may be missing here: " + r.File.Name +
		" was rotated, and the old file was deleted, compressed or moved before it could be read"
}

// isReadFailure reports whether err is an error other than that a file does not exist.
func isReadFailure(err error) bool { return err != nil && !errors.Is(err, mesosapi.ErrNotFound) }

// readSibling reads the file whose name is the current file's name plus suffix.
func (r *logReader) readSibling(ctx context.Context, suffix string, offset int64) ([]byte, int64, error) {
	f := r.File
	f.Name += suffix
	return r.Read(ctx, f, offset)
}

// readFile reads the rotated file with this number, or the current file for 0.
func (r *logReader) readFile(ctx context.Context, number int, offset int64) ([]byte, int64, error) {
	if number == 0 {
		return r.Read(ctx, r.File, offset)
	}
	return r.readSibling(ctx, "."+strconv.Itoa(number), offset)
}

// readAt reads what follows p, and returns the position after that. same is false if the file with p's number does not
// have the overlap that p describes, or cannot be read.
func (r *logReader) readAt(ctx context.Context, p logPosition) (c logChunk, next logPosition, same bool, err error) {
	overlapLen := min(p.Offset, logOverlap)
	data, size, err := r.readFile(ctx, p.File, p.Offset-overlapLen)
	if err != nil || int64(len(data)) < overlapLen || crc32.ChecksumIEEE(data[:overlapLen]) != p.checksum {
		return c, p, false, err
	}
	next = positionAfter(p.File, p.Offset-overlapLen, data)
	return logChunk{Data: data[overlapLen:], Remaining: size - next.Offset}, next, true, nil
}

// resume finds the file that r.At refers to, which rotations may have given a higher number, reads the next chunk from
// it, and advances r.At. One number can be missing during a rotation, so the search ends after two missing files in a
// row.
func (r *logReader) resume(ctx context.Context) (c logChunk, found bool, err error) {
	for p, missing := r.At, 0; missing < 2 && p.File <= maxRotatedFiles; p.File++ {
		c, next, same, err := r.readAt(ctx, p)
		switch {
		case same:
			r.At = next
			return c, true, nil
		case isReadFailure(err):
			return c, false, err
		case err != nil:
			missing++
		default:
			missing = 0
		}
	}
	return c, false, nil
}

// readSuccessor reads the start of the oldest nonempty file that is newer than the given one. The chunk has a Gap if a
// rotated file in between is missing, and no Data if there is no such file.
func (r *logReader) readSuccessor(ctx context.Context, file int) (c logChunk, next logPosition, err error) {
	for file--; file >= 0; file-- {
		data, size, err := r.readFile(ctx, file, 0)
		switch {
		case isReadFailure(err):
			return c, next, err
		case len(data) > 0:
			c.Data, c.Remaining = data, size-int64(len(data))
			return c, positionAfter(file, 0, data), nil
		case err != nil && file > 0:
			c.Gap = r.lostMessage()
		}
	}
	return c, next, nil
}

// readOldest reads the start of the oldest file, and moves the reader past that chunk. gap is set if output is already
// known to be lost.
func (r *logReader) readOldest(ctx context.Context, gap string) (logChunk, error) {
	for range maxRotationTries {
		sizes, err := r.fileSizes(ctx)
		if err != nil {
			return logChunk{}, err
		}
		c, next, err := r.readSuccessor(ctx, len(sizes))
		if err != nil {
			return logChunk{}, err
		}
		if _, _, err := r.readFile(ctx, len(sizes), math.MaxInt64); isReadFailure(err) {
			return logChunk{}, err
		} else if err == nil && len(sizes) <= maxRotatedFiles { // the oldest file has moved
			continue
		}
		if gap == "" && !r.warned {
			if gap, err = r.missingStartWarning(ctx, len(sizes)-1); err != nil {
				return logChunk{}, err
			}
		}
		r.At = next
		r.warned = r.warned || gap != ""
		c.Gap = gap
		return c, nil
	}
	return logChunk{}, errRotating
}

// fileSizes returns the sizes of the files, indexed by number, up to the oldest one that exists. Like resume, it looks
// past one missing number, whose size is 0. It returns mesosapi.ErrNotFound if there are no files.
func (r *logReader) fileSizes(ctx context.Context) (sizes []int64, err error) {
	count := 0
	for file := 0; file < count+2 && file <= maxRotatedFiles; file++ {
		var size int64
		if _, size, err = r.readFile(ctx, file, math.MaxInt64); isReadFailure(err) {
			return nil, err
		}
		sizes = append(sizes, size)
		if err == nil {
			count = file + 1
		}
	}
	if count == 0 {
		return nil, err
	}
	return sizes[:count], nil
}

// Directives in the configuration that Mesos writes for logrotate.
var (
	rotateDirective  = regexp.MustCompile(`(?m)^\s*rotate\s+(\d+)`)
	removalDirective = regexp.MustCompile(`(?m)^\s*(compress|maxage)\b`)
)

// missingStartWarning returns a warning unless the oldest file is known to be the task's first. numRotated is the number
// of rotated files. If there are none, it looks for traces of an earlier rotation. Otherwise, nothing is missing if
// logrotate's configuration keeps more files than there are, and neither compresses nor expires them.
func (r *logReader) missingStartWarning(ctx context.Context, numRotated int) (string, error) {
	warning := "earlier output may be missing: " + r.File.Name + " was rotated; look for compressed or renamed files in the sandbox"
	if numRotated == 0 {
		for _, trace := range []string{".logrotate.state", ".1.gz"} {
			if _, _, err := r.readSibling(ctx, trace, math.MaxInt64); !errors.Is(err, mesosapi.ErrNotFound) {
				return warning, err
			}
		}
		return "", nil
	}
	conf, _, err := r.readSibling(ctx, ".logrotate.conf", 0)
	if isReadFailure(err) {
		return "", err
	}
	if m := rotateDirective.FindSubmatch(conf); m != nil && !removalDirective.Match(conf) {
		if kept, _ := strconv.Atoi(string(m[1])); numRotated < min(kept, maxRotatedFiles) {
			return "", nil
		}
	}
	return warning, nil
}

// joinedLog presents the rotated files and the current one as a single file, oldest first. It is based on the sizes that
// the files had at one moment, and is valid only during the call of MoveTo's callback.
type joinedLog struct {
	Size    int64 // total size of all files
	Current int64 // the offset at which the current file starts

	r     *logReader
	sizes []int64 // indexed by file number, so the current file comes first
}

// Read returns up to mesosapi.PageSize bytes from offset onward, which may span several files, and the size of the
// whole.
func (j *joinedLog) Read(ctx context.Context, offset int64) (page []byte, size int64, err error) {
	for file, length := range slices.Backward(j.sizes) {
		if n := min(length-offset, int64(mesosapi.PageSize-len(page))); n > 0 {
			data, err := j.readExactly(ctx, file, offset, n)
			if err != nil {
				return nil, 0, err
			}
			page = append(page, data...)
		}
		offset = max(0, offset-length)
	}
	return page, j.Size, nil
}

// readExactly reads n bytes that the file is known to have had. If it no longer has them, it has been rotated, and the
// error is errRotating.
func (j *joinedLog) readExactly(ctx context.Context, file int, offset, n int64) ([]byte, error) {
	data, _, err := j.r.readFile(ctx, file, offset)
	if isReadFailure(err) {
		return nil, err
	}
	if int64(len(data)) < n {
		return nil, errRotating
	}
	return data[:n], nil
}

// position converts an offset in the joined file to a logPosition. Between two files, it returns the end of the older one,
// because the start of the newer one has no overlap by which to recognize it.
func (j *joinedLog) position(ctx context.Context, offset int64) (logPosition, error) {
	for file, length := range slices.Backward(j.sizes) {
		if offset > 0 && offset <= length {
			overlapLen := min(offset, logOverlap)
			data, err := j.readExactly(ctx, file, offset-overlapLen, overlapLen)
			return positionAfter(file, offset-overlapLen, data), err
		}
		offset -= length
	}
	return logPosition{}, nil
}

// MoveTo moves the reader to the offset in the joined files that choose returns. It calls choose again if the files are
// rotated meanwhile.
func (r *logReader) MoveTo(ctx context.Context, choose func(*joinedLog) (int64, error)) error {
	for range maxRotationTries {
		if err := r.tryMove(ctx, choose); !errors.Is(err, errRotating) {
			return err
		}
	}
	return errRotating
}

// tryMove is one attempt of MoveTo. It records the end of the output before it calls choose, and afterward checks that
// this end is still in the same file. If not, it returns errRotating.
func (r *logReader) tryMove(ctx context.Context, choose func(*joinedLog) (int64, error)) error {
	sizes, err := r.fileSizes(ctx)
	if err != nil {
		return err
	}
	j := &joinedLog{r: r, sizes: sizes}
	for _, size := range sizes {
		j.Size += size
	}
	j.Current = j.Size - sizes[0]
	end, err := j.position(ctx, j.Size)
	if err != nil {
		return err
	}
	offset, err := choose(j)
	if err != nil {
		return err
	}
	if r.At, err = j.position(ctx, offset); err != nil || offset == 0 {
		return err
	}
	if len(sizes) > 1 { // logrotate renames the older files first, which the check of the end would miss
		if latestSizes, err := r.fileSizes(ctx); err != nil || !slices.Equal(latestSizes[1:], sizes[1:]) {
			return cmp.Or(err, errRotating)
		}
	}
	if _, _, same, err := r.readAt(ctx, end); same || isReadFailure(err) {
		return err
	}
	return errRotating
}
