package roundtrip

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
	"time"
)

// This file writes a state together with the notes that make its round trip exact. A snapshot replaces the log that led
// to it, so whatever it loses is lost for good. WriteState therefore checks each state that it writes. Most pass a
// cheap scan (state_scan.go), and get their links while they are written (linker.go). The others are decoded again and
// compared with the original (compare.go).

// IsLoss reports whether an error of WriteState is about a value that JSON would lose, as opposed to an error of the
// io.Writer.
func IsLoss(err error) bool { return errors.As(err, new(*lossError)) }

// stateWriter remembers the error of its writer, so that it can be told from an error of the encoder. It may keep the
// output instead, and then makes only empty writes.
type stateWriter struct {
	to         io.Writer
	kept       *Buffer // nil unless the output is kept
	references int     // the estimated number of references in the state, for compareStates
	err        error
}

func (w *stateWriter) Write(p []byte) (int, error) {
	if w.kept == nil {
		_, w.err = w.to.Write(p)
		return len(p), w.err
	}
	if _, w.err = w.to.Write(nil); w.err != nil {
		return 0, w.err
	}
	// Count one reference for each object or array. Brackets within strings count too, so the estimate is capped.
	const minBytesPerReference = 16
	w.references += min(bytes.Count(p, []byte("{"))+bytes.Count(p, []byte("[")), len(p)/minBytesPerReference)
	return w.kept.Write(p)
}

// encode writes the state that the pointer state refers to. links may be nil.
func (w *stateWriter) encode(state reflect.Value, links *linker, sorted sortedMap) error {
	err := (&encoder{to: w, links: links, sorted: sorted}).encode(state)
	if err != nil && w.err == nil && !IsLoss(err) {
		return locateError(state.Elem(), err)
	}
	return err
}

// WriteState writes the value that v points to, whose decoded form must behave exactly like the original. It returns
// the notes that a reader needs for that, or an error if no notes would do. If it fails, the caller must discard the
// output.
//
// The checks of a large state take a while. WriteState makes empty writes meanwhile, so that the writer sees its progress,
// and can stop it by returning an error.
func (c Codec) WriteState(to io.Writer, v any) (_ Notes, err error) {
	defer panicAsLoss(&err)
	state := reflect.ValueOf(v)
	scan, links, survives := scanState(state, to)
	if !survives {
		return c.writeAndCompare(to, state)
	}
	if err := (&stateWriter{to: to}).encode(state, links, scan.largest); err != nil {
		return Notes{}, err
	}
	if _, err := to.Write(nil); err != nil {
		return Notes{}, err
	}
	notes := c.Notes(v)
	notes.Empty, notes.Offsets = findEmpty(state, scan.empty), scan.offsets
	if links != nil {
		c.warn(links.warning)
		notes.Links, err = links.finish()
	}
	return notes, err
}

// trial is the document of a state, with the copy that it decodes to, and the comparison of that with the state.
type trial struct {
	data    []byte
	decoded reflect.Value
	offsets bool // see Notes.Offsets
	*comparison
}

// try encodes source, and compares the decoded copy with original. It only makes empty writes to to.
func (c Codec) try(to io.Writer, source, original reflect.Value) (t trial, err error) {
	w := &stateWriter{to: to, kept: new(Buffer)}
	if err := w.encode(source, nil, sortedMap{}); err != nil {
		return t, err
	}
	if t.data = w.kept.Take(); ExceedsDepth(t.data, maxStateDepth) {
		return t, tooDeepError(t.data)
	}
	copied, err := c.unmarshal(t.data, c.typeHash)
	if err != nil {
		return t, locateError(original.Elem(), err)
	}
	if _, err := to.Write(nil); err != nil {
		return t, err
	}
	t.decoded, t.offsets = reflect.ValueOf(copied), FixZones(copied)
	t.comparison, err = compareStates(original, t.decoded, w.references)
	return t, err
}

// writeAndCompare is the slow path of WriteState. It decodes a copy of the whole state to find out what JSON loses.
func (c Codec) writeAndCompare(to io.Writer, original reflect.Value) (Notes, error) {
	t, err := c.try(to, original, original)
	if err == nil && t.correctInstants() { // readers may be using the original, so the document is made from the copy
		t, err = c.try(to, t.decoded, original)
	}
	if err != nil {
		return Notes{}, err
	}
	for piece := range slices.Chunk(t.data, pieceSize) {
		if _, err := to.Write(piece); err != nil {
			return Notes{}, err
		}
	}
	notes := c.Notes(original.Interface())
	decoded, compared := t.decoded, t.comparison
	for _, l := range compared.links {
		if l.Key == "" {
			notes.Links = append(notes.Links, l)
		} else {
			notes.KeyZones = append(notes.KeyZones, l)
		}
	}
	if err := verifyLinks(original, decoded, slices.Concat(notes.Links, notes.KeyZones), compared.shared); err != nil {
		return Notes{}, err
	}
	c.warn(compared.warning)
	notes.Offsets, notes.Empty = t.offsets, findEmpty(original, compared.empty)
	if compared.warning != nil && len(notes.Empty) > 0 {
		verifyEmpty(original, decoded, compared, notes.Empty)
	}
	return notes, nil
}

// correctInstants gives the copy the instants that the document has missed, and reports whether there were any.
func (t trial) correctInstants() (found bool) {
	for _, l := range t.links {
		if l.instant != nil {
			found = true
			_ = visit(t.decoded.Elem(), l.At, func(target reflect.Value) error { // verifyLinks reports a failure
				changeTimes(target, func(time.Time) time.Time { return *l.instant })
				return nil
			})
		}
	}
	return found
}

// verifyLinks applies the links that a comparison has found to the decoded copy, as a reader would. It fails unless
// they make the copy complete.
func verifyLinks(original, decoded reflect.Value, links []Link, shared map[uintptr]*overlap) error {
	if err := relink(decoded, links); err != nil || !slices.ContainsFunc(links, Link.isComplex) {
		return err
	}
	again := &comparison{shared: shared}
	err := again.states(original, decoded)
	if err == nil && len(again.links) > 0 {
		return again.links[0].restoreError()
	}
	return err
}

// verifyEmpty checks the bits in empty against a copy that differs from the original within a trusted type. A walk may
// meet the fields of such a copy in another order. If that leaves an empty field nil, verifyEmpty clears the bits for
// its name, so that all fields of that name are restored as empty, which is safe to write to.
func verifyEmpty(original, decoded reflect.Value, compared *comparison, empty map[string]Empty) {
	restoreEmpty(decoded, empty)
	again := &comparison{shared: compared.shared}
	_ = again.states(original, decoded) // the first comparison has ruled out errors
	for name := range again.empty {
		empty[name] = Empty{Count: empty[name].Count}
	}
}
