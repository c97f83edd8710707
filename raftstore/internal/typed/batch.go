package typed

import (
	"encoding/binary"
	"encoding/json"
	"errors"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file encodes batches and their answers. FORMAT.md has the layout.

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

// batch is consecutive commands of one writer. Its Shape is the id of their description, and its Number is that of the first.
type batch struct {
	EntryHead
	description []byte
	retentionMs int64
	maxKeys     int
	commands    []batched
}

// batched is a command in a batch.
type batched struct {
	kind, key string
	data      []byte // with a kind, only the arguments
}

// IsBatch reports whether a command for the machine is a batch.
func IsBatch(data []byte) bool { return len(data) > stampEnd && data[0] == batchMark }

func appendText[T string | ~[]byte](b []byte, text T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// encode leaves the stamp empty.
func (b *batch) encode() []byte {
	size := entryOverhead + len(b.description)
	for _, c := range b.commands {
		size += len(c.kind) + len(c.key) + len(c.data) + 8
	}
	out := make([]byte, stampEnd, size)
	out[0] = batchMark
	out = appendText(appendText(appendText(out, b.Shape), b.description), b.Writer)
	for _, n := range []uint64{b.Number, b.Answered, b.Since, uint64(b.retentionMs), uint64(b.maxKeys), uint64(len(b.commands))} {
		out = binary.AppendUvarint(out, n)
	}
	for _, c := range b.commands {
		out = binary.AppendUvarint(appendText(appendText(out, c.kind), c.key), uint64(len(c.data)))
		if c.key != "" {
			out[1] |= flagKeys
		}
	}
	separator := byte('[')
	for _, c := range b.commands {
		out, separator = append(append(out, separator), c.data...), ','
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

// typesOf returns the id in a batch, and the description if it has one.
func typesOf(data []byte) (id, description []byte) {
	f := fields{rest: data[stampEnd:]}
	return f.text(), f.text()
}

// parseBatch returns a batch that shares the memory of data.
func parseBatch(data []byte) (b batch, ok bool) {
	if !IsBatch(data) {
		return b, false
	}
	b.stamp = stamp{
		Timers: data[1]&flagTimers != 0, Init: data[1]&flagInit != 0,
		TimeMs: int64(binary.BigEndian.Uint64(data[2:])), WallMs: int64(binary.BigEndian.Uint64(data[10:])),
	}
	f := fields{rest: data[stampEnd:]}
	b.Shape, b.description = string(f.text()), f.text()
	b.Writer, b.Number = string(f.text()), f.number()
	b.Answered, b.Since = f.number(), f.number()
	b.retentionMs, b.maxKeys = int64(f.number()), int(f.number())
	sizes := make([]uint64, 0, 8)
	for count := f.number(); count > 0 && !f.failed; count-- {
		b.commands = append(b.commands, batched{kind: string(f.text()), key: string(f.text())})
		sizes = append(sizes, f.number())
	}
	for i, size := range sizes {
		f.take(1) // the bracket or a comma
		b.commands[i].data = f.take(size)
	}
	return b, !f.failed && len(sizes) > 0 && string(f.rest) == "]"
}

// entry returns all about command i but its decoded value, and its JSON as Commands.Encode writes it.
func (b *batch) entry(i int) (e logEntry, command []byte) {
	c := b.commands[i]
	e.EntryHead, command = b.EntryHead, c.data
	e.Number += uint64(i)
	if c.kind != "" {
		command = joinKind(c.kind, c.data)
	}
	if c.key != "" {
		e.key = &Key{Text: c.key, Command: xxhash.Sum64(command), Shape: b.Shape, RetentionMs: b.retentionMs, MaxKeys: b.maxKeys}
		e.body = appendBody(nil, roundtrip.Notes{}, command)
	}
	return e, command
}

// alone returns command i in the JSON envelope of format 1, but with the id of its description as the shape.
func (b *batch) alone(i int) []byte {
	e, command := b.entry(i)
	return b.appendTo(encodeWithKey(e.EntryHead, e.key, roundtrip.Notes{Shape: b.Shape}, command))
}

// Unbatch returns each command of a batch as JSON, for hooks and for people. It returns other entries as they are.
func Unbatch(data []byte) [][]byte {
	b, ok := parseBatch(data)
	if !ok {
		return [][]byte{data}
	}
	b.Shape = "unknown" // a machine that is given one of them lacks the description
	entries := make([][]byte, len(b.commands))
	for i := range entries {
		entries[i] = b.alone(i)
	}
	return entries
}

// SizeOf returns the size of an entry without the description of types, which is not the caller's.
func SizeOf(data []byte) int {
	if !IsBatch(data) {
		return len(data)
	}
	_, description := typesOf(data)
	var length [binary.MaxVarintLen64]byte
	return len(data) - len(description) - binary.PutUvarint(length[:], uint64(len(description))) + 1
}

// The forms of a command's answer.
const (
	answerResult = iota
	answerJSON
)

func beginAnswers(index uint64) []byte {
	return binary.AppendUvarint(append(make([]byte, 0, 48), batchMark), index)
}

// appendAnswer takes whether the result is in the writer's own types.
func appendAnswer(out []byte, a Answer, own bool) []byte {
	if own && len(a.Result) > 0 && a.Lost == "" && a.Error == nil {
		return appendText(append(out, answerResult), a.Result)
	}
	data, _ := json.Marshal(a) // can't fail: its parts are valid
	return appendText(append(out, answerJSON), data)
}

// decodeAnswers appends the answers for a batch to a list.
func decodeAnswers(all []Answer, data []byte) ([]Answer, error) {
	f := fields{rest: data[1:]}
	index := f.number()
	for {
		form := f.number()
		a := Answer{Result: f.text(), own: true}
		if form == answerJSON {
			var parsed Answer
			f.failed = f.failed || json.Unmarshal(a.Result, &parsed) != nil
			a = parsed
		}
		if f.failed {
			return nil, errors.New("the answer to a batch is incomplete")
		}
		a.Index = index
		if all = append(all, a); len(f.rest) == 0 {
			return all, nil
		}
	}
}
