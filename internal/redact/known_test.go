package redact

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestADictionaryAgreesWithSearchingForEachSecret(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		secrets := rapid.SliceOfN(rapid.StringMatching(`[xyü]{1,5}`), 0, 8).Draw(t, "secrets")
		text := rapid.StringMatching(`[xyü ]{0,40}`).Draw(t, "text")
		var want []span
		for _, secret := range secrets {
			for i := range len(text) {
				if strings.HasPrefix(text[i:], secret) {
					want = append(want, span{i, i + len(secret)})
				}
			}
		}
		if got, want := mergeSpans(newDictionary(secrets, len(text)).find(text)), mergeSpans(want); !slices.Equal(got, want) {
			t.Fatalf("found %v, want %v", got, want)
		}
	})
}

func TestOverlappingSecretsAreHiddenCompletely(t *testing.T) {
	known := []string{"fox-jumps-high", "brown-fox", "", "redacted"}
	const want = "a " + Mask + " b"
	for _, text := range []string{"a brown-fox-jumps-high b", want} {
		if got := Text(DefaultPattern, text, known...); got != want {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestHidingAKnownSecretDoesNotRevealAnother(t *testing.T) {
	redactor := New(DefaultPattern, []string{"etl-service-admin", "admin-password"})
	const text, want = "--etl-service-admin-password=x9k2z", "--" + Mask + "=" + Mask
	for _, got := range []string{redactor.Text(text), redactor.Words([]string{text})[0]} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
