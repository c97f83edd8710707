package shufflewire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"unicode/utf8"
)

// This file encodes and decodes the primitive types of frames and messages, as Spark's Encoders class does. Integers
// are big-endian. A string or a byte array is prefixed with its length in bytes, and any other array with its number of
// elements, both as a 32-bit integer.

// ErrMalformed is wrapped by every decoding error: the protocol does not allow
// these bytes. If a frame is malformed, the connection is no longer usable; if
// only a message body is, it still is.
var ErrMalformed = errors.New("malformed")

// decoder reads values from a byte slice. After the first failure, it returns only zero values, so callers check for
// errors once, with end. The what parameter of its methods names the field in the error message.
type decoder struct {
	p   []byte // the bytes that have not been read yet
	err error  // the first failure
}

// fail records an error that wraps ErrMalformed, unless there is one already. It discards the remaining input, so that
// all later reads fail too.
func (d *decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: "+format, append([]any{ErrMalformed}, args...)...)
	}
	d.p = nil
}

// take consumes n bytes and returns them without copying. It fails if fewer are left.
func (d *decoder) take(n int, what string) []byte {
	if n < 0 || n > len(d.p) {
		d.fail("%s needs %d bytes, %d are left", what, n, len(d.p))
		return nil
	}
	b := d.p[:n]
	d.p = d.p[n:]
	return b
}

func (d *decoder) i8(what string) int8 {
	if b := d.take(1, what); b != nil {
		return int8(b[0])
	}
	return 0
}

func (d *decoder) i32(what string) int32 {
	if b := d.take(4, what); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (d *decoder) i64(what string) int64 {
	if b := d.take(8, what); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

func (d *decoder) bool(what string) bool { return d.i8(what) != 0 }

// count reads the length of an array. It fails if the remaining input is too short for that many elements of at least
// elemSize bytes each, so callers can safely allocate for the result.
func (d *decoder) count(elemSize int, what string) int {
	n := int(d.i32(what))
	if n < 0 || n > len(d.p)/elemSize {
		d.fail("%s declares %d elements, %d bytes are left", what, n, len(d.p))
		return 0
	}
	return n
}

// bytes reads a byte array. The result aliases the input.
func (d *decoder) bytes(what string) []byte { return d.take(int(d.i32(what)), what) }

// string reads a string, which must be valid UTF-8.
func (d *decoder) string(what string) string {
	b := d.bytes(what)
	if !utf8.Valid(b) {
		d.fail("%s is not valid UTF-8", what)
		return ""
	}
	return string(b)
}

func (d *decoder) strings(what string) []string {
	n := d.count(4, what)
	var out []string
	for i := 0; i < n && d.err == nil; i++ {
		out = append(out, d.string(what))
	}
	return out
}

func (d *decoder) i32s(what string) []int32 {
	n := d.count(4, what)
	out := make([]int32, 0, n)
	return d.appendI32s(out, n, what)
}

// appendI32s reads n integers without a length prefix, and appends them to dst.
func (d *decoder) appendI32s(dst []int32, n int, what string) []int32 {
	b := d.take(4*n, what)
	for ; len(b) >= 4; b = b[4:] {
		dst = append(dst, int32(binary.BigEndian.Uint32(b)))
	}
	return dst
}

func (d *decoder) i64s(what string) []int64 {
	n := d.count(8, what)
	b := d.take(8*n, what)
	out := make([]int64, 0, n)
	for ; len(b) >= 8; b = b[8:] {
		out = append(out, int64(binary.BigEndian.Uint64(b)))
	}
	return out
}

// end returns the first error of the decoding. It also fails if bytes are left, because a message that is longer than
// its fields belongs to another protocol.
func (d *decoder) end(what string) error {
	if d.err == nil && len(d.p) > 0 {
		d.fail("%d bytes after the end of %s", len(d.p), what)
	}
	return d.err
}

func appendI32(p []byte, v int32) []byte { return binary.BigEndian.AppendUint32(p, uint32(v)) }
func appendI64(p []byte, v int64) []byte { return binary.BigEndian.AppendUint64(p, uint64(v)) }

func appendBool(p []byte, v bool) []byte {
	if v {
		return append(p, 1)
	}
	return append(p, 0)
}

func appendString(p []byte, s string) []byte {
	return append(appendI32(p, int32(len(s))), s...)
}

func appendBytes(p, b []byte) []byte { return append(appendI32(p, int32(len(b))), b...) }

func appendStrings(p []byte, ss []string) []byte {
	p = appendI32(p, int32(len(ss)))
	for _, s := range ss {
		p = appendString(p, s)
	}
	return p
}

func appendI32s(p []byte, vs []int32) []byte {
	p = appendI32(p, int32(len(vs)))
	for _, v := range vs {
		p = appendI32(p, v)
	}
	return p
}

// StringList is an array of strings in encoded form. A request can name a
// hundred thousand blocks; iterating over the encoded form takes no extra
// memory.
type StringList struct {
	n   int    // number of strings
	raw []byte // each string with its length, without the count of the array
}

// NewStringList encodes ss.
func NewStringList(ss ...string) StringList {
	l := StringList{n: len(ss)}
	for _, s := range ss {
		l.raw = appendString(l.raw, s)
	}
	return l
}

// Len returns the number of strings.
func (l StringList) Len() int { return l.n }

// All iterates over the bytes of the strings. They are valid as long as the
// buffer from which the list was decoded.
func (l StringList) All() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		p := l.raw
		for i := range l.n {
			n := int(binary.BigEndian.Uint32(p))
			if !yield(i, p[4:4+n]) {
				return
			}
			p = p[4+n:]
		}
	}
}

// stringList reads an array of strings without decoding them. It checks the length of every element, so that
// StringList.All need not. The result aliases the input.
func (d *decoder) stringList(what string) StringList {
	n := d.count(4, what)
	start := d.p
	for i := 0; i < n && d.err == nil; i++ {
		d.bytes(what)
	}
	if d.err != nil {
		return StringList{}
	}
	return StringList{n: n, raw: start[:len(start)-len(d.p)]}
}
