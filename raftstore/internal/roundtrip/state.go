package roundtrip

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
)

// EncodeState is like WriteState, but returns the document.
func (c Codec) EncodeState(v any) ([]byte, Notes, error) {
	var b Buffer
	notes, err := c.WriteState(&b, v)
	return b.Take(), notes, err
}

// IsLoss reports whether an error is about a value, as opposed to the writer that it was sent to.
func IsLoss(err error) bool { return errors.As(err, new(*loss)) }

// stateWriter remembers the error of its writer, and may keep a copy of what it writes.
type stateWriter struct {
	to         io.Writer
	kept       *Buffer
	references int // an estimate
	err        error
}

func (w *stateWriter) Write(p []byte) (int, error) {
	if _, w.err = w.to.Write(p); w.err != nil {
		return 0, w.err
	}
	if w.kept == nil {
		return len(p), nil
	}
	w.references += min(bytes.Count(p, []byte("{"))+bytes.Count(p, []byte("[")), len(p)/16)
	return w.kept.Write(p)
}

func (w *stateWriter) encode(state reflect.Value) error {
	if err := encode(w, state); err != nil && w.err == nil {
		return locate(state.Elem(), err)
	}
	return w.err
}

// WriteState writes a value whose decoded form must behave exactly like the original. If it fails,
// the caller must discard the output. Between the steps of the check, an empty write gives the writer
// a chance to stop it.
func (c Codec) WriteState(to io.Writer, v any) (Notes, error) {
	state := reflect.ValueOf(v)
	empty, survives := surveyState(state)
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

// writeAndCompare is like WriteState, but decodes a copy of the whole state to find out what JSON loses.
func (c Codec) writeAndCompare(to io.Writer, original reflect.Value) (Notes, error) {
	w := &stateWriter{to: to, kept: new(Buffer)}
	if err := w.encode(original); err != nil {
		return Notes{}, err
	}
	data := w.kept.Take()
	if ExceedsDepth(data, deepestState) {
		return Notes{}, tooDeep(data)
	}
	copied, err := c.unmarshal(data, c.shape)
	if err != nil {
		return Notes{}, locate(original.Elem(), err)
	}
	if _, err := to.Write(nil); err != nil {
		return Notes{}, err
	}
	decoded := reflect.ValueOf(copied)
	found, err := compareStates(original, decoded, w.references)
	if err == nil {
		_, err = to.Write(nil)
	}
	if err == nil {
		err = tryLinks(original, decoded, found)
	}
	if err != nil {
		return Notes{}, err
	}
	c.warn(found.warning)
	notes := c.Notes(original.Interface())
	notes.Links, notes.Empty = found.restore, findEmpty(original, found.empty)
	if found.warning != nil && len(notes.Empty) > 0 {
		tryEmpty(original, decoded, found, notes.Empty)
	}
	return notes, nil
}

// tryLinks checks that the links that a comparison has found make the copy complete.
func tryLinks(original, decoded reflect.Value, found *comparison) error {
	if err := relink(decoded, found.restore); err != nil || !slices.ContainsFunc(found.restore, Link.intricate) {
		return err
	}
	again := &comparison{shared: found.shared}
	err := again.states(original, decoded)
	if err == nil && len(again.restore) > 0 {
		return again.restore[0].failed()
	}
	return err
}

// tryEmpty is for a copy that differs from the original, so that a walk may meet its fields in another order.
// If that leaves an empty field nil, all fields of that name are restored as empty, which is safe to write to.
func tryEmpty(original, decoded reflect.Value, found *comparison, empty map[string]Empty) {
	restoreEmpty(decoded, empty)
	again := &comparison{shared: found.shared}
	_ = again.states(original, decoded) // losses have been ruled out
	for name := range again.empty {
		empty[name] = Empty{Count: empty[name].Count}
	}
}
