package redact

import (
	"regexp"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestACustomPatternHidesAllThatTheDefaultHides(t *testing.T) {
	custom := regexp.MustCompile(`(?i)url|user|key`)
	for text, secret := range map[string]string{
		"spark.db.url=jdbc:postgresql://db/a?password=xyzzy123": "xyzzy123",
		"DB_URL=postgres://ann:xyzzy123@db/a":                   "xyzzy123",
		"--password=$monkey123":                                 "monkey123",
	} {
		assert.NotContains(t, Text(DefaultPattern, text), secret)
		assert.NotContains(t, Text(custom, text), secret)
		found := Secrets(custom, []string{text})
		for _, want := range Secrets(DefaultPattern, []string{text}) {
			if !slices.Contains(found, want) {
				t.Errorf("the secrets of %q are %q, so %q would be shown where it is repeated", text, found, want)
			}
		}
	}
}
