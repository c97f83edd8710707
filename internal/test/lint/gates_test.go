package lint

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestGatesAreDefinedInOnePlace(t *testing.T) {
	gate := regexp.MustCompile(`(?m)^(const|\t) ?\w+(Since|CommandSet)( +uint32)? += [1-9]\d*( +//.*)?$`)
	eachGoFile(t, func(path string, content []byte) {
		if strings.HasSuffix(path, "_test.go") || filepath.Base(filepath.Dir(path)) == "commandset" {
			return
		}
		if found := gate.Find(content); found != nil {
			t.Errorf("%s: move %q to internal/commandset", path, found)
		}
	})
}
