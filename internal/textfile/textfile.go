// Package textfile reads text files that people write by hand, such as tokens, certificates and properties. It accepts
// the encodings and line endings that common editors produce, and limits the size of what it reads.
//
// [Read] and [Lines] work for any such file, and [LoadTokens] and [LoadKeyPair] know the formats of credentials. A
// [Watch] reloads files when they change, and [WatchKeyPair] does that for a certificate.
package textfile

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"unicode"

	utf "golang.org/x/text/encoding/unicode"
)

// MaxSize is the size in bytes of the largest file that is read into memory. It leaves 26 KiB for each of 10,000
// schedules.
const MaxSize = 256 << 20

var errTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB", MaxSize>>20)

// Read returns the content of the file at path, converted by Normalize. It fails if the file is larger than MaxSize.
func Read(path string) ([]byte, error) {
	raw, err := ReadRaw(path)
	return Normalize(raw), err
}

// ReadRaw is like [os.ReadFile], but fails if the file is larger than MaxSize.
func ReadRaw(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f)
}

// ReadPrefix returns the first n bytes of the file at path, or all of a shorter one, as they are.
func ReadPrefix(path string, n int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, n))
}

// ReadAll is like ReadRaw for an open file. It also enforces MaxSize on a pipe or a device, whose size is not known in
// advance.
func ReadAll(f *os.File) ([]byte, error) {
	tooLarge := &fs.PathError{Op: "read", Path: f.Name(), Err: errTooLarge}
	if info, err := f.Stat(); err == nil && info.Size() > MaxSize {
		return nil, tooLarge
	}
	raw, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if len(raw) > MaxSize {
		return nil, tooLarge
	}
	return raw, err
}

// LoadKeyPair is like [tls.LoadX509KeyPair], but reads the files with Read.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := Read(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

const byteOrderMark = '\ufeff'

// Normalize returns the content of a file as UTF-8 with LF line ends. It decodes UTF-16 that has a byte order
// mark, as Windows PowerShell writes it. It removes byte order marks from the start of every line, where
// concatenating files leaves them.
func Normalize(raw []byte) []byte {
	if len(raw)%2 == 0 { // otherwise, it is not UTF-16 throughout, and Lines says so
		raw = Decode(raw)
	}
	text := bytes.ReplaceAll(raw, []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	out := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		out = append(out, bytes.TrimLeft(line, string(byteOrderMark))...)
	}
	return out
}

// Decode removes the byte order mark from the start of raw, and converts the rest to UTF-8 if the mark is that of UTF-16.
// Other text stays as it is, even if it is not valid UTF-8, and is not copied.
func Decode(raw []byte) []byte {
	if !bytes.HasPrefix(raw, []byte{0xff, 0xfe}) && !bytes.HasPrefix(raw, []byte{0xfe, 0xff}) {
		return bytes.TrimPrefix(raw, []byte(string(byteOrderMark)))
	}
	units := raw[:len(raw)-len(raw)%2] // a tool may have appended a newline of one byte
	// The mark overrides the byte order. This can't fail, because invalid UTF-16 becomes U+FFFD.
	text, _ := utf.UTF16(utf.BigEndian, utf.UseBOM).NewDecoder().Bytes(units)
	return text
}

// Line is a line that is neither blank nor a comment.
type Line struct {
	Number int    // from 1
	Text   string // without surrounding white space and byte order marks
}

// Errorf returns an error that starts with the line's number. Callers must not include l.Text, which may be a secret.
func (l Line) Errorf(format string, args ...any) error {
	return fmt.Errorf("line %d: %w", l.Number, fmt.Errorf(format, args...))
}

// Lines returns the lines of a file with one entry per line. A line whose first character other than white space
// is # is a comment; anywhere else, # is an ordinary character.
func Lines(raw []byte) ([]Line, error) {
	var lines []Line
	number := 0
	for text := range strings.SplitSeq(string(Normalize(raw)), "\n") {
		number++
		line := Line{number, strings.TrimFunc(text, isInvisible)}
		switch {
		case line.Text == "" || line.Text[0] == '#':
		case strings.Contains(line.Text, "\x00"): // such as UTF-16 that was appended to UTF-8
			return nil, line.Errorf("the encoding is not supported; save the file as UTF-8")
		default:
			lines = append(lines, line)
		}
	}
	return lines, nil
}

// isInvisible reports whether r is white space or a byte order mark.
func isInvisible(r rune) bool { return unicode.IsSpace(r) || r == byteOrderMark }
