package wording

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// sparkEscape quotes a word by the rules of Spark's dispatcher.
func sparkEscape(word string) string {
	const line = `[^\n\r\x{85}\x{2028}\x{2029}]`
	if regexp.MustCompile(`^("`+line+`+"|'`+line+`+')$`).MatchString(word) ||
		!regexp.MustCompile(`^`+line+`*[ '<>&|?*;!#\\()"$\x60]`+line+`*$`).MatchString(word) {
		return word
	}
	return `"` + regexp.MustCompile(`["$\\\x60]`).ReplaceAllString(word, `\$0`) + `"`
}

func TestAWordIsReportedIfAndOnlyIfTheShellChangedIt(t *testing.T) {
	dir := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(dir, "app.jar"), nil, 0o600))
	for _, word := range []string{
		"plain", "--day=2026-01-01", "hdfs://n/a/*", "http://h/p?a=1", "größe", "100%", "a,b", "[1,2]", "{}", "{a}", "a~", "--in=~/a", "a#b", "a!", "a$",
		"", " ", "select 1", "'select 1'", `"select 1"`, "''", `""`, "'", `'a"`, "'a' and 'b'", "it's", `{"a": 1}`, "k='a b'", `k="a"`,
		"$HOME", `"$HOME"`, "${HOME}", "$1", "$(true)", "`true`", `a\b`, "a;true", "a|true", "a&&true", "(a)", "#a", "~", "~/a", "*.jar",
		"a\tb", "a\tb c", "a\ntrue", "a b\n", "'a\nb'", "a\r", "a b\r", "a\u2028b", "a b\u2028",
	} {
		for _, c := range []struct{ text, change string }{{word, UnescapedChange(word)}, {sparkEscape(word), EscapedChange(word)}} {
			sh := exec.Command("/bin/sh", "-c", "printf '<%s>' "+c.text+" true")
			sh.Dir, sh.Env = dir, []string{"HOME=/home/a"}
			got, _ := sh.Output() // a syntax error is a change too
			if changed := string(got) != "<"+word+"><true>"; changed != (c.change != "") {
				t.Errorf("%q, written as %q, arrives as %q, but the reported change is %q", word, c.text, got, c.change)
			}
		}
	}
	for _, word := range []string{"/in/{a,b}", "{1..3}", "~root/a", "/in/part[0-9]"} {
		if got := EscapedChange(word); !strings.Contains(got, " if ") {
			t.Errorf("%q: got %q, want a change that depends on the agent", word, got)
		}
	}
}
