package sparkconf

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestRedactionReadsTheProperty(t *testing.T) {
	re, err := Redaction(New(map[string]string{RedactionKey: "(?i)private"}))
	if err != nil || !re.MatchString("PRIVATE") {
		t.Errorf("Redaction = %v, %v; want a pattern that matches PRIVATE", re, err)
	}
	if _, err := Redaction(New(map[string]string{RedactionKey: "(?<!x)y"})); err == nil {
		t.Error("look-behind accepted")
	}
	for _, conf := range []Conf{{}, New(map[string]string{RedactionKey: ""})} {
		if re, _ := Redaction(conf); re != redact.DefaultPattern {
			t.Errorf("Redaction(%v) = %v, want the default", conf, re)
		}
	}
}

func TestACustomPatternAddsToTheBuiltInNames(t *testing.T) {
	re := assert.Must(Redaction(New(map[string]string{RedactionKey: "(?i)openai"})))
	for _, name := range []string{"OPENAI_KEY", "DB_PASS", "api-key"} {
		assert.Equal(t, name, redact.Value(re, name, "xyzzy"), redact.Mask)
		assert.Equal(t, name+" in a text", redact.Text(re, name+"=xyzzy"), name+"="+redact.Mask)
	}
	words := redact.New(re, nil).Words([]string{"my-token-1", "openai-1", "tokenizer", "password_file=/a"})
	assert.Elements(t, "words", words, []string{redact.Mask, redact.Mask, "tokenizer", "password_file=/a"})
}

func TestAValueErrorHidesASecretValue(t *testing.T) {
	e := &ValueError{Key: "spark.mesos.driver.secret.values", Value: "hunter2", Allowed: "x"}
	if strings.Contains(e.Error(), "hunter2") {
		t.Errorf("error = %q, want the secret value hidden", e)
	}
}
