package main

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestEveryPatchStillApplies(t *testing.T) {
	testutil.Slow(t) // it needs git
	t.Chdir("../../../..")
	bugs, err := findBugs()
	assert.NoError(t, err)
	if len(bugs) == 0 {
		t.Fatal("the patches: got none, want some")
	}
	for _, b := range bugs {
		if _, err := b.plant(t.TempDir()); err != nil {
			t.Error(err)
		}
	}
}
