package typed

import (
	"log/slog"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheSwitchOfFormatConvertsOnlyIntactResultsOfKeys(t *testing.T) {
	m := withKinds[int](intKind("a"))
	m.cfg.Logger = slog.New(slog.DiscardHandler)
	results := m.Commands.(*byKind).kinds["a"].results
	own := results.TypeHash()
	cached := map[string]*Response{
		"intact":       {TypeHash: own, Result: []byte("1")},
		"lost":         {TypeHash: own, Result: []byte("1"), LostReason: "JSON changes it"},
		"unreadable":   {TypeHash: own, Result: []byte(`"text"`)},
		"unknown type": {TypeHash: "other", Result: []byte("1")},
		"displaced":    nil,
	}
	for key, resp := range cached {
		m.addKey(&usedKey{Text: key, CachedResponse: resp, BodyEvicted: true})
	}
	m.switchFormat()
	for key, before := range cached {
		assert.Equal(t, "whether the result is converted if it is "+key, m.findKey(key).CachedResponse != before, key == "intact")
	}
	assert.Equal(t, "the type of the intact result", m.findKey("intact").CachedResponse.TypeHash, results.types.ID)
}
