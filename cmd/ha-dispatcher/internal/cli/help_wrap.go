package cli

import (
	"go/doc/comment"
	"os"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// This file wraps help texts to the width of the terminal. It fills paragraphs, and leaves code alone so that it can be
// copied.

// Widths of the help, in columns.
const (
	minWidth     = 40
	defaultWidth = 80  // if the output is not a terminal
	maxWidth     = 120 // for a terminal, because longer lines are hard to read; $COLUMNS may exceed it
)

// helpWidth returns the width that the help must fit: $COLUMNS, or else that of the terminal.
func helpWidth() int {
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		return max(n, minWidth)
	}
	size, err := unix.IoctlGetWinsize(unix.Stdout, unix.TIOCGWINSZ)
	if err != nil || size.Col == 0 {
		return defaultWidth
	}
	return min(max(int(size.Col), minWidth), maxWidth)
}

// textWidth returns the number of columns that text occupies, assuming one for each rune.
func textWidth(text string) int { return utf8.RuneCountInString(text) }

// wrap breaks text between its words into lines of at most width columns. The first line starts with firstPrefix, and the
// others with indent, which must be at least as wide. A word that is too long is not broken.
func wrap(firstPrefix, indent, text string, width int) string {
	printer := comment.Printer{TextPrefix: indent, TextWidth: width - textWidth(indent)}
	paragraph := &comment.Paragraph{Text: []comment.Text{comment.Plain(text)}}
	return firstPrefix + strings.TrimPrefix(string(printer.Text(&comment.Doc{Content: []comment.Block{paragraph}})), indent)
}

// listedTerm matches the start of an indented line that explains a term, as in "  missed    no node was able to start it".
var listedTerm = regexp.MustCompile(`^ {2}\S+ {2,}`)

// wrapDescription fills the paragraphs of a command's description, and wraps the lines that match listedTerm. Other
// indented lines are code, and stay as they are.
func wrapDescription(text string, width int) string {
	var b strings.Builder
	for i, paragraph := range strings.Split(text, "\n\n") {
		if i > 0 {
			b.WriteString("\n")
		}
		if !isIndented(paragraph) {
			b.WriteString(wrap("", "", paragraph, width))
			continue
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if term := listedTerm.FindString(line); term != "" {
				b.WriteString(wrapTerm(term, line[len(term):], width))
			} else {
				b.WriteString(line + "\n")
			}
		}
	}
	return b.String()
}

// wrapTerm puts the meaning of a term beside it, or below it if too few columns remain. term includes its padding.
func wrapTerm(term, meaning string, width int) string {
	const minMeaningWidth = 20
	if width-textWidth(term) < minMeaningWidth {
		const indent = "      "
		return strings.TrimRight(term, " ") + "\n" + wrap(indent, indent, meaning, width)
	}
	return wrap(term, strings.Repeat(" ", textWidth(term)), meaning, width)
}

// wrapExamples wraps the comment lines of a command's examples. It leaves the commands alone, so that they can be
// copied.
func wrapExamples(text string, width int) string {
	const commentPrefix = "  # "
	var b strings.Builder
	for line := range strings.SplitSeq(text, "\n") {
		if comment, found := strings.CutPrefix(line, commentPrefix); found {
			b.WriteString(wrap(commentPrefix, commentPrefix, comment, width))
		} else {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}
