package crypt

import (
	"io"

	"filippo.io/age"
)

// ageLabel is the type of a stanza that holds a label instead of a key. Readers skip stanzas that they don't know.
const ageLabel = "raftstore-label"

// label is an age.Recipient that writes such a stanza, and an age.Identity that reads it.
type label struct{ text []byte }

func (l *label) Wrap([]byte) ([]*age.Stanza, error) {
	return []*age.Stanza{{Type: ageLabel, Body: l.text}}, nil
}

func (l *label) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type == ageLabel {
			l.text = s.Body
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// LabeledWriter is like Writer, but an encrypted stream also carries a text that anyone can read.
func (r *Keyring) LabeledWriter(w io.Writer, text []byte) (io.WriteCloser, error) {
	if r.Empty() {
		return plainWriter{w}, nil
	}
	return age.Encrypt(w, r, &label{text})
}

// ReadLabel returns the text that LabeledWriter has put in a stream, or nil. It is not authenticated.
func ReadLabel(in io.Reader) []byte {
	var l label
	_, _ = age.Decrypt(in, &l) // it always fails, because a label is no key
	return l.text
}
