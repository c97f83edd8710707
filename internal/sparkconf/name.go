package sparkconf

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
)

// NameOfCommand derives a driver's name from its command. Names are visible everywhere, so a command
// that may contain a secret is not used.
func NameOfCommand(command string) string {
	if redact.Text(redact.DefaultPattern, command) != command || strings.Contains(command, redact.Mask) {
		return "command"
	}
	return command
}
