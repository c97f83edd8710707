package main

import (
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAProgramKnowsItsVersionWithoutTheMakefile(t *testing.T) {
	for _, c := range []struct{ declared, recorded, want string }{
		{"1.2.3~dev", "", "1.2.3~dev"},
		{"1.2.3~dev", "(devel)", "1.2.3~dev"},
		{"1.2.3~dev", "v0.0.0-20261224040942-6a8309e55b1c", "1.2.3~dev+6a8309e"},
		{"1.2.3~dev", "v1.2.1-0.20261224040942-6a8309e55b1c+dirty", "1.2.3~dev+6a8309e+dirty"},
		{"1.2.3", "v1.2.3", "1.2.3"},
		{"1.2.3", "v1.2.3+dirty", "1.2.3+dirty"},
		{"1.2.3", "v0.0.0-20261224040942-6a8309e55b1c", "1.2.3"},
	} {
		if got := versionOf(c.declared, &debug.BuildInfo{Main: debug.Module{Version: c.recorded}}); got != c.want {
			t.Errorf("%q, recorded as %q, is shown as %q, want %q", c.declared, c.recorded, got, c.want)
		}
	}
	if got := versionOf("1.2.3~dev", nil); got != "1.2.3~dev" {
		t.Errorf("without a record: got %q, want %q", got, "1.2.3~dev")
	}
}

// With any other suffix, such as "-dev", a package could sort after its release.
func TestTheMakefileCanReadTheDeclaredVersion(t *testing.T) {
	source, err := os.ReadFile("version.go")
	if err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`(?m)^const declaredVersion = "\d+\.\d+\.\d+(~dev)?"$`).Match(source) {
		t.Errorf(`declare %q on a line of its own, as const declaredVersion = "1.2.3" or "1.2.3~dev"`, declaredVersion)
	}
}

// The manifests may use settings that the last release refuses, and pip does not upgrade a package whose version is unchanged.
func TestTheManifestsAndTheAirflowOperatorNameThisRelease(t *testing.T) {
	number := strconv.Quote(strings.TrimSuffix(declaredVersion, "~dev"))
	assert.Contains(t, string(assert.Must(os.ReadFile("../../tools/release/kubernetes/kustomization.yaml"))), "newTag: "+number)
	assert.Contains(t, string(assert.Must(os.ReadFile("../../tools/airflow/pyproject.toml"))), "\nversion = "+number)
}
