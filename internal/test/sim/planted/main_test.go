package main

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
)

func TestEveryPatchStillApplies(t *testing.T) {
	slow.Require(t) // it needs git
	t.Chdir("../../../..")
	bugs, err := findBugs()
	if err != nil || len(bugs) == 0 {
		t.Fatalf("found %d patches: %v", len(bugs), err)
	}
	for _, b := range bugs {
		if _, err := b.plant(t.TempDir()); err != nil {
			t.Error(err)
		}
	}
}
