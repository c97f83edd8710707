package main

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestTheDocumentIsUpToDate(t *testing.T) {
	want, err := document()
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("../../../docs/reference/lifecycles.md")
	assert.NoError(t, err)
	if string(got) != want {
		t.Error("docs/reference/lifecycles.md differs from what the tables give, want it up to date: run 'go generate ./fsm/...'")
	}
}
