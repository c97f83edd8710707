package typed

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file encodes batches. FORMAT.md has the layout.

const (
	batchMark = 2
	// stampEnd follows the mark, the flags and two times.
	stampEnd = 1 + 1 + 8 + 8
)

// The flags of a batch.
const (
	flagKeys = 1 << iota // set by the writer
	flagTimers
	flagInit
)

// batchHead is the envelope of a batch. Its Shape is the id of the commands' description, and its Number is that of the first.
type batchHead struct {
	EntryHead
	KeyLimits
	description []byte
}

// batch is consecutive commands of one writer.
type batch struct {
	batchHead
	commands []batched
	decoded  []any // see decodeBatch
}

// reset empties a batch, but keeps its lists for the next.
func (b *batch) reset() {
	clear(b.commands)
	clear(b.decoded)
	*b = batch{commands: b.commands[:0], decoded: b.decoded[:0]}
}

// batched is a command in a batch.
type batched struct {
	kind, key string
	data      []byte // with a kind, only the arguments
}

func (c *batched) size() int { return len(c.kind) + len(c.key) + len(c.data) }

// IsBatch reports whether a command for the machine is a batch.
func IsBatch(data []byte) bool { return len(data) > stampEnd && data[0] == batchMark }

func appendText[T string | ~[]byte](b []byte, text T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// encode leaves the stamp empty.
func (b *batchHead) encode(count int, command func(i int) *batched) []byte {
	size := entryOverhead + len(b.description)
	for i := range count {
		size += command(i).size() + 6
	}
	out := make([]byte, stampEnd, size)
	out[0] = batchMark
	out = appendText(appendText(appendText(out, b.TypeHash), b.description), b.SessionID)
	for _, n := range []uint64{b.Sequence, b.AckedBelow, b.SinceIndex, uint64(b.RetentionMs), uint64(b.MaxKeys), uint64(count)} {
		out = binary.AppendUvarint(out, n)
	}
	for i := range count {
		c := command(i)
		out = binary.AppendUvarint(appendText(appendText(out, c.kind), c.key), uint64(len(c.data)))
		if c.key != "" {
			out[1] |= flagKeys
		}
	}
	separator := byte('[')
	for i := range count {
		out, separator = append(append(out, separator), command(i).data...), ','
	}
	return append(out, ']')
}

// put fills in the stamp of an encoded batch.
func (s stamp) put(data []byte) {
	if s.Timers {
		data[1] |= flagTimers
	}
	if s.Init {
		data[1] |= flagInit
	}
	binary.BigEndian.PutUint64(data[2:], uint64(s.TimeMs))
	binary.BigEndian.PutUint64(data[10:], uint64(s.WallMs))
}

// fields reads the parts of a batch or an answer.
type fields struct {
	rest   []byte
	failed bool
}

func (f *fields) number() uint64 {
	if len(f.rest) > 0 && f.rest[0] < 0x80 { // as most in the table are
		n := f.rest[0]
		f.rest = f.rest[1:]
		return uint64(n)
	}
	n, size := binary.Uvarint(f.rest)
	f.rest, f.failed = f.rest[max(size, 0):], f.failed || size <= 0
	return n
}

func (f *fields) take(n uint64) (part []byte) {
	if n > uint64(len(f.rest)) {
		f.failed = true
		return nil
	}
	part, f.rest = f.rest[:n:n], f.rest[n:]
	return part
}

func (f *fields) text() []byte { return f.take(f.number()) }

// SchemaOf returns the id in a batch, and the description if it has one. For other entries, both are nil.
func SchemaOf(data []byte) (id, description []byte) {
	if !IsBatch(data) {
		return nil, nil
	}
	f := fields{rest: data[stampEnd:]}
	return f.text(), f.text()
}

// head reads a batch up to its table, and returns the number of its commands.
func (f *fields) head(b *batchHead) (count int) {
	b.TypeHash, b.description = string(f.text()), f.text()
	b.SessionID, b.Sequence = string(f.text()), f.number()
	b.AckedBelow, b.SinceIndex = f.number(), f.number()
	b.RetentionMs, b.MaxKeys = int64(f.number()), int(f.number())
	return int(min(f.number(), uint64(len(f.rest))))
}

// row reads the next row of the table.
func (f *fields) row() (kind, key []byte, size uint64) { return f.text(), f.text(), f.number() }

// parseBatch returns a batch whose JSON shares the memory of data.
func parseBatch(data []byte) (b batch, ok bool) {
	ok = IsBatch(data) && b.parse(data)
	return b, ok
}

// parse fills an empty batch.
func (b *batch) parse(data []byte) bool {
	b.stamp = stamp{
		Timers: data[1]&flagTimers != 0, Init: data[1]&flagInit != 0,
		TimeMs: int64(binary.BigEndian.Uint64(data[2:])), WallMs: int64(binary.BigEndian.Uint64(data[10:])),
	}
	f := fields{rest: data[stampEnd:]}
	count := f.head(&b.batchHead)
	b.commands = slices.Grow(b.commands, count)[:count]
	table := f
	for range b.commands {
		f.row()
	}
	name := "" // neighbors of the same kind share it
	for i := range b.commands {
		kind, key, size := table.row()
		if string(kind) != name {
			name = string(kind)
		}
		f.take(1) // the bracket or a comma
		b.commands[i] = batched{kind: name, key: string(key), data: f.take(size)}
	}
	return !f.failed && count > 0 && string(f.rest) == "]"
}

// CountCommands returns the number of commands in a batch, and 1 for any other entry.
func CountCommands(data []byte) int {
	if !IsBatch(data) {
		return 1
	}
	f := fields{rest: data[stampEnd:]}
	return max(1, f.head(new(batchHead)))
}

// MaxCommandSize returns the size of the largest command in a batch, and the length of any other entry.
func MaxCommandSize(data []byte) (size int) {
	b, ok := parseBatch(data)
	if !ok {
		return len(data)
	}
	for _, c := range b.commands {
		size = max(size, c.size())
	}
	return size
}

// keyOf returns the key of command i and the body that is kept with it, or nils.
func (b *batch) keyOf(i int) (key *Key, body []byte) {
	c := &b.commands[i]
	if c.key == "" {
		return nil, nil
	}
	body = append(make([]byte, 0, len(commandMember)+joinedSize(c.kind, c.data)), commandMember...)
	body = appendKind(body, c.kind, c.data)
	return &Key{Text: c.key, CommandChecksum: xxhash.Sum64(body[len(commandMember):]), TypeHash: b.TypeHash, KeyLimits: b.KeyLimits}, body
}

// unknownShape is for entries that leave the machine. Another machine that is given one lacks the description.
const unknownShape = "unknown"

// alone returns command i in the JSON envelope of format 1, with that shape.
func (b *batch) alone(i int, shape string) []byte {
	head := b.EntryHead
	head.Sequence += uint64(i)
	c := b.commands[i]
	c.key, _ = cutMark(c.key)
	return b.appendTo(encodeAlone(head, c, b.KeyLimits, roundtrip.Notes{TypeHash: shape}))
}

// decodeBatch sets b.decoded. It fails with errs.ErrDataLoss if this release cannot read one of the commands.
func (m *Machine) decodeBatch(b *batch) error {
	if err := m.types.learn(b.TypeHash, b.description); err != nil {
		return err
	}
	for _, c := range b.commands {
		command, err := m.decodeBatched(b.TypeHash, c.kind, c.data)
		if err != nil {
			return err
		}
		b.decoded = append(b.decoded, command)
	}
	return nil
}

// decodeBatched decodes one command of a batch whose description has that id.
func (m *Machine) decodeBatched(types, kind string, data []byte) (any, error) {
	if types == m.types.commands.ID {
		if command, ok := m.Commands.decodeOwnBatched(kind, data); ok {
			return command, nil
		}
	}
	return m.Commands.read(joinKind(kind, data), roundtrip.Notes{TypeHash: types})
}
