package sparkconf

import (
	"regexp"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
)

// RedactionKey is the property for a custom redaction pattern.
const RedactionKey = "spark.redaction.regex"

// Redaction returns the pattern of RedactionKey in conf, or redact.DefaultPattern.
// Go's syntax has no look-around or back-references; it refuses a pattern that
// uses them with a *ValueError.
func Redaction(conf Conf) (*regexp.Regexp, error) {
	text, ok := conf.Lookup(RedactionKey)
	if !ok {
		return redact.DefaultPattern, nil
	}
	re, err := regexp.Compile(text)
	if err != nil {
		return nil, &ValueError{Key: RedactionKey, Value: text, Allowed: "a regular expression: " + err.Error()}
	}
	return re, nil
}

// NameOfCommand derives a driver's name from its command. Names are visible everywhere, so a command
// that may contain a secret is not used.
func NameOfCommand(command string) string {
	if redact.Text(redact.DefaultPattern, command) != command || strings.Contains(command, redact.Mask) {
		return "command"
	}
	return command
}
