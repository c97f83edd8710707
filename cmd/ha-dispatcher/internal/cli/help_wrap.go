package cli

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// Widths of the help, in columns.
const (
	leastWidth   = 40
	defaultWidth = 80  // if the output is not a terminal
	mostWidth    = 120 // on a terminal, because longer lines are hard to read
)

// helpWidth returns the width that the help must fit: $COLUMNS, or else that of the terminal.
func helpWidth() int {
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		return max(n, leastWidth)
	}
	size, err := unix.IoctlGetWinsize(unix.Stdout, unix.TIOCGWINSZ)
	if err != nil || size.Col == 0 {
		return defaultWidth
	}
	return min(max(int(size.Col), leastWidth), mostWidth)
}

func columns(text string) int { return utf8.RuneCountInString(text) }

// wrap breaks text into lines between its words. The first line starts with first, and the others with indent.
func wrap(first, indent, text string, width int) string {
	var b strings.Builder
	line := first
	for i, word := range strings.Fields(text) {
		switch {
		case i == 0:
			line += word
		case columns(line)+1+columns(word) > width:
			b.WriteString(line + "\n")
			line = indent + word
		default:
			line += " " + word
		}
	}
	return b.String() + line + "\n"
}

// listedTerm matches the start of an indented line that explains a term, as in "  missed    no node was able to start it".
var listedTerm = regexp.MustCompile(`^ {2}\S+ {2,}`)

// wrapDescription fills the paragraphs of a description, and wraps its lists of terms. Other indented lines are code.
func wrapDescription(text string, width int) string {
	var b, paragraph strings.Builder
	flush := func() {
		if paragraph.Len() > 0 {
			b.WriteString(wrap("", "", paragraph.String(), width))
			paragraph.Reset()
		}
	}
	for line := range strings.SplitSeq(text, "\n") {
		if line != "" && !strings.HasPrefix(line, "  ") {
			paragraph.WriteString(line + " ")
			continue
		}
		flush()
		if term := listedTerm.FindString(line); term != "" {
			b.WriteString(wrapTerm(term, line[len(term):], width))
		} else {
			b.WriteString(line + "\n")
		}
	}
	flush()
	return b.String()
}

// wrapTerm puts the meaning of a term beside it, or below it if there is too little room.
func wrapTerm(term, meaning string, width int) string {
	const leastRoom = 20
	if width-columns(term) < leastRoom {
		const indent = "      "
		return strings.TrimRight(term, " ") + "\n" + wrap(indent, indent, meaning, width)
	}
	return wrap(term, strings.Repeat(" ", columns(term)), meaning, width)
}

// wrapExamples wraps only the comments, so that the commands can be copied.
func wrapExamples(text string, width int) string {
	const mark = "  # "
	var b strings.Builder
	for line := range strings.SplitSeq(text, "\n") {
		if comment, found := strings.CutPrefix(line, mark); found {
			b.WriteString(wrap(mark, mark, comment, width))
		} else {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}
