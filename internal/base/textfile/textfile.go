// Package textfile reads text files that people write, however their editor saved them.
package textfile

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
)

// MaxSize is the size of the largest file that is read whole. It leaves 26 KiB for each of 10,000 schedules.
const MaxSize = 256 << 20

var errTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB", MaxSize>>20)

// Read returns the normalized content of a file of at most MaxSize bytes.
func Read(path string) ([]byte, error) {
	raw, err := ReadRaw(path)
	return Normalize(raw), err
}

// ReadRaw is [os.ReadFile] for files of at most MaxSize bytes.
func ReadRaw(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f)
}

// ReadAll is ReadRaw for an open file, which may be a pipe or a device that never ends.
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

// LoadKeyPair is [tls.LoadX509KeyPair] for files that may need normalizing.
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
	text := bytes.ReplaceAll(fromUTF16(raw), []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	out := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		out = append(out, bytes.TrimLeft(line, string(byteOrderMark))...)
	}
	return out
}

// fromUTF16 returns raw unchanged if it is not UTF-16.
func fromUTF16(raw []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(raw) >= 2 && len(raw)%2 == 0 && order.Uint16(raw) == byteOrderMark {
			units := make([]uint16, len(raw)/2)
			for i := range units {
				units[i] = order.Uint16(raw[2*i:])
			}
			return []byte(string(utf16.Decode(units)))
		}
	}
	return raw
}

// Line is a line that is neither blank nor a comment.
type Line struct {
	Number int    // from 1
	Text   string // without surrounding white space and byte order marks
}

// Errorf returns an error that starts with the line's number. Don't pass it the text, which may be a secret.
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
		line := Line{number, strings.TrimFunc(text, invisible)}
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

func invisible(r rune) bool { return unicode.IsSpace(r) || r == byteOrderMark }
