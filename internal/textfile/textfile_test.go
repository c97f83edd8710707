package textfile

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestLinesAreTheSameHoweverTheFileWasSaved(t *testing.T) {
	const text = "# a comment\nzoë #1\n\n \t# indented\n  bob 🔑 \n"
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	want := []Line{{2, "zoë #1"}, {5, "bob 🔑"}}
	for name, saved := range map[string]string{
		"LF":           text,
		"CRLF":         crlf,
		"CR":           strings.ReplaceAll(text, "\n", "\r"),
		"no line end":  strings.TrimSuffix(text, "\n"),
		"BOM":          "\ufeff" + text,
		"concatenated": "\ufeff" + strings.ReplaceAll(text, "\n", "\n\ufeff"),
		"indented BOM": " \ufeff" + strings.ReplaceAll(text, "\n", "\ufeff\n\t\ufeff \ufeff"),
		"UTF-16LE":     inUTF16(binary.LittleEndian, "\ufeff"+crlf),
		"UTF-16BE":     inUTF16(binary.BigEndian, "\ufeff"+crlf),
	} {
		if got, err := Lines([]byte(saved)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: Lines = %v, %v; want %v", name, got, err, want)
		}
	}
}

func TestOtherEncodingsAreRefusedWithoutQuotingTheLine(t *testing.T) {
	for _, c := range []struct{ name, saved, line string }{
		{"UTF-16 without a BOM", inUTF16(binary.LittleEndian, "ann secret\r\n"), "line 1"},
		{"UTF-16 appended to UTF-8", "ann secret\n" + inUTF16(binary.LittleEndian, "bob secret\r\n"), "line 2"},
		{"UTF-8 appended to UTF-16", inUTF16(binary.LittleEndian, "\ufeffann secret\r\n") + "bob secret\n", "line 1"},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00", "line 1"},
	} {
		_, err := Lines([]byte(c.saved))
		if want := c.line + ": the encoding is not supported; save the file as UTF-8"; err == nil || err.Error() != want {
			t.Errorf("%s: got error %v, want %q", c.name, err, want)
		}
	}
}

func TestDecodeConvertsOnlyUTF16WithAByteOrderMark(t *testing.T) {
	for _, c := range []struct{ name, raw, want string }{
		{"nothing", "", ""},
		{"only a mark", "\xff\xfe", ""},
		{"half a mark", "\xff", "\xff"},
		{"Latin-1 that begins like a mark", "\xfeab", "\xfeab"},
		{"no mark", "a\x00b\x00", "a\x00b\x00"},
		{"two marks in UTF-8", "\ufeff\ufeffa", "\ufeffa"},
		{"two marks in UTF-16", "\xff\xfe\xff\xfea\x00", "\ufeffa"},
		{"a stray byte", "\xfe\xff\x00a\n", "a"},
		{"lone surrogates", "\xfe\xff\xd8\x00\x00a\xdc\x00\x00b\xd8\x00", "\ufffda\ufffdb\ufffd"},
	} {
		if got := string(Decode([]byte(c.raw))); got != c.want {
			t.Errorf("%s: Decode = %q, want %q", c.name, got, c.want)
		}
	}
}

// The REST API reserves the memory for a body only once.
func TestDecodeDoesNotCopyUTF8(t *testing.T) {
	for _, text := range []string{"{}", "\ufeff{}", "é{}"} {
		raw := []byte(text)
		if decoded := Decode(raw); &decoded[len(decoded)-1] != &raw[len(raw)-1] {
			t.Errorf("%q was copied", text)
		}
	}
}

// 0.3.0 accepted tokens and values in any 8-bit encoding.
func TestBytesThatAreNotUTF8StayAsTheyAre(t *testing.T) {
	for _, start := range []string{"", " ", "\ufeff", "\ufeff "} {
		if got, err := Lines([]byte(start + "# caf\xe9\n\xe9t\xe9\n")); err != nil || !slices.Equal(got, []Line{{2, "\xe9t\xe9"}}) {
			t.Errorf("after %q: Lines = %#v, %v; want only line 2, with its bytes unchanged", start, got, err)
		}
	}
}

func TestAFileThatNeverEndsIsRefused(t *testing.T) {
	if _, err := Read("/dev/zero"); !errors.Is(err, errTooLarge) {
		t.Errorf("got %v, want %v", err, errTooLarge)
	}
}
