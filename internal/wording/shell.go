package wording

import (
	"fmt"
	"regexp"
	"strings"
)

// Spark's dispatcher launches a driver with one line for the agent's /bin/sh, and quotes only some of its words.
// The nodes pass every word as it was submitted. The functions in this file say how a word therefore changes,
// or return "" if it does not. They never repeat the word, which may be a secret.

// shellEffects lists what a shell does to an unquoted word, and how the word therefore changes without a shell. The
// first pattern that matches applies.
var shellEffects = []struct {
	pattern *regexp.Regexp
	change  string
}{
	{regexp.MustCompile(`^$`), "is empty and will no longer be dropped"},
	{regexp.MustCompile(`['"]`), "will keep its quotes"},
	{regexp.MustCompile(`\\`), "will keep its backslashes"},
	{regexp.MustCompile("`" + `|\$[\w{(@*#?$!-]|^~(/|$)`), "will no longer be expanded by the shell"},
	{regexp.MustCompile(`[\n<>&|;()]|^#`), "will no longer be read as shell syntax"},
	{regexp.MustCompile(`[ \t]`), "will no longer be split at white space"},
	// The rest depends on the agent. A URL or an assignment is assumed to match no file.
	{regexp.MustCompile(`^~[a-z_][\w.-]*(/|$)`), "will no longer be expanded if it names a user of the agent"},
	{regexp.MustCompile(`^[^:=]*([*?]|/[^:=]*\[.+\])[^:=]*$`), "will no longer be expanded if it matches files on the agent"},
	{regexp.MustCompile(`\{[^{}]*(,|\w\.\.\w)[^{}]*\}`), "will no longer be expanded if the agent's /bin/sh is bash"},
}

// UnescapedChange describes the change to a word that Spark writes to the command line as it is, as Spark 2 does with
// arguments.
func UnescapedChange(word string) string {
	for _, e := range shellEffects {
		if e.pattern.MatchString(word) {
			return e.change
		}
	}
	return ""
}

// EscapedChange describes the change to a word that Spark passes through its shellEscape: options and, since Spark 3,
// arguments.
func EscapedChange(word string) string {
	quoted := len(word) > 2 && (word[0] == '"' || word[0] == '\'') && word[len(word)-1] == word[0]
	multiline := strings.ContainsAny(word, "\n\r\u0085\u2028\u2029") // what a dot doesn't match in Java
	// shellEscape protects a word that has one of these characters, unless the word is already quoted or has several
	// lines. It leaves all other words to the shell.
	if !quoted && !multiline && strings.ContainsAny(word, " '<>&|?*;!#\\()\"$`") {
		return ""
	}
	return UnescapedChange(word)
}

// ChangedArguments describes each argument that a driver receives differently. change is EscapedChange or UnescapedChange.
func ChangedArguments(args []string, change func(string) string) (changes []string) {
	for i, a := range args {
		if how := change(a); how != "" {
			changes = append(changes, fmt.Sprintf("argument %d %s", i+1, how))
		}
	}
	return changes
}

// ListChanges joins the first few changes, and counts the others.
func ListChanges(changes []string) string {
	const maxListed = 5
	if len(changes) > maxListed {
		return fmt.Sprintf("%s; and %d more", strings.Join(changes[:maxListed], "; "), len(changes)-maxListed)
	}
	return strings.Join(changes, "; ")
}
