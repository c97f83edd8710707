package upload

import "testing"

func TestCopiesOnHalfOfTheVotersAreNotEnough(t *testing.T) {
	// A voter has a copy (y) or not (n). A non-voter (-) has one.
	for members, want := range map[string]bool{"": false, "y": true, "yn": false, "yn-": false, "yyn": true, "yynn": false, "yyynn": true} {
		if got := majority([]rune(members), func(m rune) (voter, agrees bool) { return m != '-', m != 'n' }); got != want {
			t.Errorf("%q: got %t, want %t", members, got, want)
		}
	}
}
