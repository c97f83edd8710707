package typed

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnErrorKeepsItsFirstCauses(t *testing.T) {
	var err error = syscall.ENOSPC
	for i := range maxCauses + 1 {
		err = fmt.Errorf("%d: %w", i, err)
		assert.Equal(t, "the number of causes", len(CausesOf(err)), min(i+1, maxCauses))
	}
}

func TestAResultThatIsTooDeepForASnapshotIsCachedInAnotherForm(t *testing.T) {
	deep := strings.Repeat("[", maxResultDepth+1) + strings.Repeat("]", maxResultDepth+1)
	var run responseRun
	run.add(Response{Result: []byte("1")})
	assert.Equal(t, "whether it is cached like its neighbor", run.addSimilar(&Response{Result: []byte(deep)}), false)
	var b bookkeeping
	intact := b.fromCached(b.toCached(Response{Result: []byte(deep)}))
	assert.Equal(t, "whether the result is kept", intact.isResult() && string(intact.Result) == deep, true)
	lost := b.fromCached(b.toCached(Response{Result: []byte(deep), LostReason: "JSON changes it"}))
	assert.Equal(t, "why a result is lost", lost.LostReason, "JSON changes it")
}

func TestASnapshotKeepsOnlyTheHintsOfCachedResponses(t *testing.T) {
	b := bookkeeping{HintsByTypeHash: map[string]json.RawMessage{"used": []byte("1"), "unused": []byte("2")}}
	b.Keys = []*usedKey{{Text: "displaced"}, {Text: "cached", CachedResponse: &Response{TypeHash: "used"}}}
	assert.Equal(t, "the hints", fmt.Sprintf("%s", b.withoutUnusedHints().HintsByTypeHash), "map[used:1]")
}
