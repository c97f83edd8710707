package main

import (
	"os"
	"testing"
)

func TestTheDocumentIsUpToDate(t *testing.T) {
	got, err := os.ReadFile("../../../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != document() {
		t.Error("docs/reference/configuration.md is out of date: run go generate ./internal/sparkconf/...")
	}
}
