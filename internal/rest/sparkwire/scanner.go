package sparkwire

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// MalformedError is the error for an invalid request. Its text is sent to the
// client and must not contain a value that may be secret.
type MalformedError struct{ text string }

func (e *MalformedError) Error() string { return e.text }

// Malformed returns a *MalformedError with a formatted text.
func Malformed(format string, args ...any) error {
	return &MalformedError{fmt.Sprintf(format, args...)}
}

// scanner reads a JSON text one value at a time: encoding/json can detect neither
// repeated keys nor a null in place of a string. It replaces invalid UTF-8 with
// U+FFFD, because the replicated log accepts only valid UTF-8.
type scanner struct {
	*jsontext.Decoder
	text string // a copy of the input; most strings that readToken returns are slices of it
}

// newScanner returns a scanner for data. It copies data, so the strings that it returns stay valid when the caller
// reuses its buffer.
func newScanner(data []byte) scanner {
	return scanner{jsontext.NewDecoder(bytes.NewBuffer(data), lenientOptions...), string(data)}
}

// lenientOptions make the decoder accept repeated keys and invalid UTF-8, which it would otherwise reject.
var lenientOptions = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// readToken reads a token and returns its text. A string that needs no unescaping or repair is sliced from s.text, which
// saves an allocation.
func (s scanner) readToken() (string, error) {
	from := s.InputOffset()
	token, err := s.ReadToken()
	if err != nil {
		return "", syntaxError(err)
	}
	if token.Kind() == jsontext.KindString {
		_, text, _ := strings.Cut(s.text[from:s.InputOffset()-1], `"`) // only delimiters precede the quote
		if !strings.Contains(text, `\`) && utf8.ValidString(text) {
			return text, nil
		}
	}
	return token.String(), nil
}

// syntaxError converts an error of the decoder to a *MalformedError. It returns nil for nil.
func syntaxError(err error) error {
	switch syntaxErr, syntactic := errors.AsType[*jsontext.SyntacticError](err); {
	case err == nil:
		return nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		return Malformed("unexpected end of the JSON text")
	case syntactic:
		return Malformed("invalid JSON at byte %d: %v", syntaxErr.ByteOffset, syntaxErr.Err)
	}
	return Malformed("invalid JSON: %v", err)
}

// skip reads and discards the next value.
func (s scanner) skip() error { return syntaxError(s.SkipValue()) }

// readObject reads an object, and calls member with each key. member must read or skip the value.
func (s scanner) readObject(member func(key string) error) error {
	return s.readArray(func() error {
		key, err := s.readToken()
		if err != nil {
			return err
		}
		return member(key)
	})
}

// readArray reads an array, and calls element for each element, which it must read or skip. The caller has checked the
// opening delimiter. Either closing delimiter ends the loop, so that readObject can use it too.
func (s scanner) readArray(element func() error) error {
	_, err := s.ReadToken()
	for err == nil {
		if k := s.PeekKind(); k == jsontext.KindEndObject || k == jsontext.KindEndArray {
			_, err = s.ReadToken()
			return syntaxError(err)
		}
		if err := element(); err != nil {
			return err
		}
	}
	return syntaxError(err)
}

// readScalar reads a value as Spark's server does where it expects a string: numbers and booleans are converted to their
// text. Any other value is skipped, and wrongKind describes it for an error message: "an object", "an array" or
// kindNull.
func (s scanner) readScalar() (text, wrongKind string, err error) {
	switch s.PeekKind() {
	case jsontext.KindBeginObject:
		return "", "an object", s.skip()
	case jsontext.KindBeginArray:
		return "", "an array", s.skip()
	case jsontext.KindNull:
		return "", kindNull, s.skip()
	}
	text, err = s.readToken()
	return text, "", err
}

// kindNull is how readScalar describes a JSON null.
const kindNull = "null"
