package console

import (
	"errors"
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestDistinctDropsOnlyWhatDependsOnAllSettingsOfAnEarlierMistake(t *testing.T) {
	blame := func(text string, names ...string) error { return BlameSettings(errors.New(text), names...) }
	kept := DistinctErrors(
		errors.Join(blame("bad port", "port"), nil, blame("half a pair", "cert", "key")),
		blame("ports are equal", "other-port", "port"),
		blame("cannot load the pair", "key", "ca", "cert"),
		blame("expired", "cert"),
		fmt.Errorf("%w: %w", errors.New("two"), errors.New("causes")),
		BlameSettings(nil, "host"),
		blame("bad host", "host"),
	)
	assert.Equal(t, "the mistakes", errors.Join(kept...).Error(), "bad port\nhalf a pair\nexpired\ntwo: causes\nbad host")
	assert.Elements(t, "the settings of the second", BlamedSettings(kept[1]), []string{"cert", "key"})
}
