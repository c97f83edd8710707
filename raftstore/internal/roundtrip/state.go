package roundtrip

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
)

// This file writes a state together with the notes that make its round trip exact. A snapshot replaces the log that led
// to it, so whatever it loses is lost for good. WriteState therefore checks each state that it writes. Most pass a
// cheap scan (state_scan.go), and the others are decoded again and compared with the original (compare.go).

// IsLoss reports whether an error of WriteState is about a value that JSON would lose, as opposed to an error of the
// io.Writer.
func IsLoss(err error) bool { return errors.As(err, new(*lossError)) }

// stateWriter remembers the error of its writer, so that it can be told from an error of the encoder. It may also keep
// a copy of what it writes.
type stateWriter struct {
	to         io.Writer
	kept       *Buffer // nil unless a copy is needed
	references int     // the estimated number of references in the state, for compareStates
	err        error
}

func (w *stateWriter) Write(p []byte) (int, error) {
	if _, w.err = w.to.Write(p); w.err != nil {
		return 0, w.err
	}
	if w.kept == nil {
		return len(p), nil
	}
	// Count one reference for each object or array. Brackets within strings count too, so the estimate is capped.
	const minBytesPerReference = 16
	w.references += min(bytes.Count(p, []byte("{"))+bytes.Count(p, []byte("[")), len(p)/minBytesPerReference)
	return w.kept.Write(p)
}

// encode writes the state that the pointer state refers to.
func (w *stateWriter) encode(state reflect.Value) error {
	if err := encode(w, state); err != nil && w.err == nil {
		return locateError(state.Elem(), err)
	}
	return w.err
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
	empty, survives := scanState(state, to)
	if !survives {
		return c.writeAndCompare(to, state)
	}
	if err := (&stateWriter{to: to}).encode(state); err != nil {
		return Notes{}, err
	}
	if _, err := to.Write(nil); err != nil {
		return Notes{}, err
	}
	notes := c.Notes(v)
	notes.Empty = findEmpty(state, empty)
	return notes, nil
}

// writeAndCompare is the slow path of WriteState. It decodes a copy of the whole state to find out what JSON loses.
func (c Codec) writeAndCompare(to io.Writer, original reflect.Value) (Notes, error) {
	w := &stateWriter{to: to, kept: new(Buffer)}
	if err := w.encode(original); err != nil {
		return Notes{}, err
	}
	data := w.kept.Take()
	if ExceedsDepth(data, maxStateDepth) {
		return Notes{}, tooDeepError(data)
	}
	copied, err := c.unmarshal(data, c.typeHash)
	if err != nil {
		return Notes{}, locateError(original.Elem(), err)
	}
	if _, err := to.Write(nil); err != nil {
		return Notes{}, err
	}
	decoded := reflect.ValueOf(copied)
	compared, err := compareStates(original, decoded, w.references)
	if err == nil {
		_, err = to.Write(nil)
	}
	if err == nil {
		err = verifyLinks(original, decoded, compared)
	}
	if err != nil {
		return Notes{}, err
	}
	c.warn(compared.warning)
	notes := c.Notes(original.Interface())
	notes.Links, notes.Empty = compared.links, findEmpty(original, compared.empty)
	if compared.warning != nil && len(notes.Empty) > 0 {
		verifyEmpty(original, decoded, compared, notes.Empty)
	}
	return notes, nil
}

// verifyLinks applies the links that a comparison has found to the decoded copy, as a reader would. It fails unless
// they make the copy complete.
func verifyLinks(original, decoded reflect.Value, compared *comparison) error {
	if err := relink(decoded, compared.links); err != nil || !slices.ContainsFunc(compared.links, Link.isComplex) {
		return err
	}
	again := &comparison{shared: compared.shared}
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
