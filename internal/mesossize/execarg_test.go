package mesossize

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// For these texts, encoding/json escapes what RapidJSON does.
func TestEscapedLenIsThatOfNestedJSON(t *testing.T) {
	for _, text := range []string{"", "a/é", `"a"`, `\`, `\"\\`, "\b\f\n\r\t", "\x01"} {
		escaped := text
		for depth := 1; depth <= 3; depth++ {
			quoted := assert.Must(json.Marshal(escaped))
			escaped = string(quoted[1 : len(quoted)-1])
			assert.Equal(t, fmt.Sprintf("the length of %q at depth %d", text, depth), escapedLen(text, depth), len(escaped))
		}
	}
}

func TestEscapedLenCountsEveryByteAtEveryPlace(t *testing.T) {
	const length = 20
	for c := range 256 {
		char := string([]byte{byte(c)})
		for _, filler := range []string{" ", "\xff"} {
			for i := range length + 1 {
				text := strings.Repeat(filler, i) + char + strings.Repeat(filler, length-i)
				assert.Equal(t, fmt.Sprintf("the length of %q", text), escapedLen(text, 1), length+escapedLen(char, 1))
			}
		}
	}
}
