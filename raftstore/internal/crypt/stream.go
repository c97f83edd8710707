package crypt

import (
	"bufio"
	"errors"
	"io"
	"os"

	"filippo.io/age"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// The header of an age file contains the file key, encrypted for each recipient.
const (
	ageMagic     = "age-encryption.org/v1\n"
	ageRecipient = "raftstore" // followed by the id of our key
)

// Writer returns a writer that encrypts to w. Its Close ends the stream, but doesn't close w.
func (r *Keyring) Writer(w io.Writer) (io.WriteCloser, error) {
	if r.Empty() {
		return plainWriter{w}, nil
	}
	return age.Encrypt(w, r)
}

type plainWriter struct{ io.Writer }

func (plainWriter) Close() error { return nil }

// Reader reads a stream written by Writer, whether it is encrypted or not.
func (r *Keyring) Reader(in io.Reader) (io.Reader, error) {
	buf := bufio.NewReader(in)
	if start, _ := buf.Peek(len(ageMagic)); string(start) != ageMagic {
		return buf, nil // in's error, if any, comes with the next read
	}
	return age.Decrypt(buf, &opener{Keyring: r})
}

// File is the content of a file that was written by Keyring.Writer.
type File struct {
	io.Reader
	io.Closer
	Size         int64 // of the content
	KeyIsCurrent bool  // it is encrypted with the first key, or there are no keys
}

// Open opens a file for reading, whether it is encrypted or not.
func (r *Keyring) Open(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	out, err := r.content(f)
	if err != nil {
		f.Close()
		var missing *errs.KeyError
		if errors.As(err, &missing) {
			missing.Path = path
		}
		return nil, err
	}
	return out, nil
}

func (r *Keyring) content(f *os.File) (*File, error) {
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	var content io.ReaderAt = f
	size, current := st.Size(), r.Empty()
	start := make([]byte, len(ageMagic))
	if _, err := f.ReadAt(start, 0); err == nil && string(start) == ageMagic {
		o := &opener{Keyring: r}
		if content, size, err = age.DecryptReaderAt(f, size, o); err != nil {
			return nil, err
		}
		current = o.first
	}
	// age decrypts 64 KiB at a time, however little is read.
	buf := bufio.NewReaderSize(io.NewSectionReader(content, 0, size), 64<<10)
	return &File{buf, f, size, current}, nil
}

// Wrap implements age.Recipient.
func (r *Keyring) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	k := r.Keys[0]
	return []*age.Stanza{{Type: ageRecipient, Args: []string{k.ID}, Body: k.Encrypt(fileKey, []byte(ageRecipient))}}, nil
}

// opener is an age.Identity for a single file.
type opener struct {
	*Keyring
	first bool // the file is encrypted with the first key
}

func (o *opener) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type != ageRecipient || len(s.Args) != 1 {
			continue
		}
		o.first = o.IsPrimary(s.Args[0])
		return o.Decrypt(s.Args[0], s.Body, []byte(ageRecipient))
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
