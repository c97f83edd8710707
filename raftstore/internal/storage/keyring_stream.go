package storage

import (
	"bufio"
	"errors"
	"io"
	"os"

	"filippo.io/age"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Snapshots, archives and temporary files are encrypted as age files, because age detects truncation and reordering in
// a stream. age encrypts each file with a random file key, and stores that key in the header, in a stanza for each
// recipient. Here, the recipient is the Keyring, which encrypts the file key with its primary key.

const (
	ageMagic     = "age-encryption.org/v1\n" // starts every age file
	ageRecipient = "raftstore"               // the type of the Keyring's stanza, whose argument is the ID of the key
)

// Writer returns a writer that encrypts to w, or passes the data through if there are no keys. Its Close must be called
// to end the stream, but doesn't close w.
func (r *Keyring) Writer(w io.Writer) (io.WriteCloser, error) {
	if r.Empty() {
		return plainWriter{w}, nil
	}
	return age.Encrypt(w, r)
}

// plainWriter adds a Close that does nothing.
type plainWriter struct{ io.Writer }

func (plainWriter) Close() error { return nil }

// Reader returns the plaintext of a stream that was written by Writer, whether it is encrypted or not.
func (r *Keyring) Reader(in io.Reader) (io.Reader, error) {
	buf := bufio.NewReader(in)
	if start, _ := buf.Peek(len(ageMagic)); string(start) != ageMagic {
		return buf, nil // in's error, if any, comes with the next read
	}
	return age.Decrypt(buf, &identity{Keyring: r})
}

// EncryptedFile is the plaintext of an open file that was written by Keyring.Writer.
type EncryptedFile struct {
	io.Reader
	io.Closer
	Size         int64 // the size of the plaintext, in bytes
	KeyIsCurrent bool  // the file is encrypted with the primary key, or there are no keys
}

// Open opens a file for reading, whether it is encrypted or not. It returns an *errs.KeyError if the file's key is missing.
func (r *Keyring) Open(path string) (*EncryptedFile, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	out, err := r.decryptFile(f)
	if err != nil {
		f.Close()
		if missing, ok := errors.AsType[*errs.KeyError](err); ok {
			missing.Path = path
		}
		return nil, err
	}
	return out, nil
}

// decryptFile returns the plaintext of f. Unlike Reader, it uses random access, which reveals the plaintext's size in
// advance.
func (r *Keyring) decryptFile(f *os.File) (*EncryptedFile, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	var content io.ReaderAt = f
	size, keyIsCurrent := info.Size(), r.Empty()
	start := make([]byte, len(ageMagic))
	if _, err := f.ReadAt(start, 0); err == nil && string(start) == ageMagic {
		fileIdentity := &identity{Keyring: r}
		if content, size, err = age.DecryptReaderAt(f, size, fileIdentity); err != nil {
			return nil, err
		}
		keyIsCurrent = fileIdentity.usedPrimary
	}
	// age decrypts 64 KiB at a time, however little is read.
	buf := bufio.NewReaderSize(io.NewSectionReader(content, 0, size), 64<<10)
	return &EncryptedFile{buf, f, size, keyIsCurrent}, nil
}

// Wrap implements age.Recipient. It encrypts the file key with the primary key, so the Keyring must not be empty.
func (r *Keyring) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	k := r.Keys[0]
	return []*age.Stanza{{Type: ageRecipient, Args: []string{k.ID}, Body: k.Encrypt(fileKey, []byte(ageRecipient))}}, nil
}

// identity is an age.Identity for a single file, which remembers whether that file has the primary key.
type identity struct {
	*Keyring
	usedPrimary bool // set by Unwrap
}

// Unwrap implements age.Identity. It decrypts the file key in the stanza that Keyring.Wrap has written.
func (id *identity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type != ageRecipient || len(s.Args) != 1 {
			continue
		}
		id.usedPrimary = id.IsPrimary(s.Args[0])
		return id.Decrypt(s.Args[0], s.Body, []byte(ageRecipient))
	}
	return nil, age.ErrIncorrectIdentity
}

// LabeledWriter is like Writer, but an encrypted stream also carries text in its header, where ReadLabel finds it
// without a key.
func (r *Keyring) LabeledWriter(w io.Writer, text []byte) (io.WriteCloser, error) {
	if r.Empty() {
		return plainWriter{w}, nil
	}
	return age.Encrypt(w, r, &label{text})
}

// ReadLabel returns the text that LabeledWriter has put in a stream, or nil if there is none. The text is not authenticated.
func ReadLabel(in io.Reader) []byte {
	var l label
	_, _ = age.Decrypt(in, &l) // it always fails, because a label is no key
	return l.text
}

// ageLabel is the type of a stanza that holds a label instead of a key. Readers skip stanzas that they don't know.
const ageLabel = "raftstore-label"

// label is an age.Recipient that writes a stanza of the type ageLabel, and an age.Identity that reads it.
type label struct{ text []byte }

// Wrap implements age.Recipient. It ignores the file key, and stores the label's text unencrypted.
func (l *label) Wrap([]byte) ([]*age.Stanza, error) {
	return []*age.Stanza{{Type: ageLabel, Body: l.text}}, nil
}

// Unwrap implements age.Identity. It copies the text of the stanza into l, and always fails, because it finds no key.
func (l *label) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type == ageLabel {
			l.text = s.Body
		}
	}
	return nil, age.ErrIncorrectIdentity
}
