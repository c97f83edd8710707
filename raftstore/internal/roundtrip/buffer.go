package roundtrip

import (
	"runtime"
	"slices"
)

// pieceSize is the maximum number of bytes that are copied at once. A copy cannot be preempted, so a long one stalls
// the garbage collector, and with it every goroutine of the program.
const pieceSize = 256 << 10

// Buffer collects a large document in blocks. Unlike a bytes.Buffer, it does not move its content as it grows. The zero
// value is empty.
type Buffer struct {
	full [][]byte // the blocks before last
	last []byte
	size int // the length of the whole content
}

// Write appends p. It never fails.
func (b *Buffer) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, pieceSize) {
		if len(b.last) > 0 && len(b.last)+len(piece) > cap(b.last) {
			b.full = append(b.full, b.last)
			b.last = make([]byte, 0, min(b.size, 4*pieceSize))
		}
		b.last = append(b.last, piece...)
		b.size += len(piece)
	}
	return len(p), nil
}

// Take returns the content, and empties the buffer.
func (b *Buffer) Take() []byte {
	all := b.last
	if len(b.full) > 0 {
		all = make([]byte, 0, b.size)
		for i, block := range b.full {
			all = append(all, block...)
			b.full[i] = nil   // lets the garbage collector free the block
			runtime.Gosched() // the loop spends too little time outside of copies to be preempted
		}
		all = append(all, b.last...)
	}
	*b = Buffer{}
	return all
}
