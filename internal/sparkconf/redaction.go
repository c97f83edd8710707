package sparkconf

import (
	"regexp"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// RedactionKey is the property with a custom pattern for the names of secrets.
const RedactionKey = "spark.redaction.regex"

// Redaction compiles the pattern in the property RedactionKey, or returns redact.DefaultPattern if it is unset or
// empty. Unlike Java's regular expressions, Go's have no look-around or back-references, so a pattern that uses them is
// rejected with a *ValueError.
func Redaction(conf Conf) (*regexp.Regexp, error) {
	pattern, _ := conf.Lookup(RedactionKey)
	if pattern == "" {
		return redact.DefaultPattern, nil
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, &ValueError{Key: RedactionKey, Value: pattern, Allowed: "a regular expression: " + err.Error()}
	}
	return re, nil
}

// NameOfCommand returns the default name of a driver that runs a shell command. That is the command itself, unless it
// may contain a secret or has been redacted, because names are visible to everyone. The name is then just "command".
func NameOfCommand(command string) string {
	if redact.Text(redact.DefaultPattern, command) != command || strings.Contains(command, redact.Mask) {
		return "command"
	}
	return command
}
