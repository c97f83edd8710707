package zkmigrate

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestWhatReleasedNodesSayAboutAnImportIsRecognized(t *testing.T) {
	assert.Equal(t, "over", isImportOver("the cluster is in use (its framework is SUBSCRIBED), so the import is over"), true)
}
