package cli

import (
	"regexp"
	"strings"
)

// This file converts help texts to Markdown, for the man pages and docs/reference/commands.md.

// codeInHelp matches what a help text has in single quotes, a flag, or a variable, with the character before it.
var codeInHelp = regexp.MustCompile(`(^|[ (])(?:'([^']+)'|(--[a-z-]*(?:=\w+)?|\$[A-Z_]+\*?|@[a-z]+|''))`)

// Markdown marks the code in a line of help, and escapes the rest.
func Markdown(text string) string {
	parts := strings.Split(codeInHelp.ReplaceAllString(text, "$1`$2$3`"), "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = strings.NewReplacer("*", `\*`, "<", `\<`, "|", `\|`, "[", `\[`).Replace(parts[i])
	}
	return strings.Join(parts, "`")
}

// MarkdownParagraphs converts the paragraphs of a description. The indented ones become code blocks.
func MarkdownParagraphs(paragraphs ...string) string {
	var blocks []string
	for _, paragraph := range paragraphs {
		if isIndented(paragraph) {
			blocks = append(blocks, "```"+strings.ReplaceAll("\n"+paragraph, "\n  ", "\n")+"\n```\n")
		} else {
			blocks = append(blocks, Markdown(strings.Join(strings.Fields(paragraph), " "))+"\n")
		}
	}
	return strings.Join(blocks, "\n")
}
