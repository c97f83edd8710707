package main

import (
	"os"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestTheDocumentIsUpToDate(t *testing.T) {
	want, err := document()
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("../../../docs/lifecycles.md")
	if err != nil || string(got) != want {
		t.Errorf("docs/lifecycles.md is not what the tables give (%v): run 'go generate ./fsm/...'", err)
	}
}
