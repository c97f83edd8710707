package console

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestPlainEscapesWhatCouldControlATerminal(t *testing.T) {
	for text, want := range map[string]string{`é "a\b"`: `é "a\b"`, "a\n\x1b[2J": `a\n\x1b[2J`, "\x9b2J": `\x9b2J`} {
		assert.Equal(t, "the text", Plain(text), want)
	}
}
