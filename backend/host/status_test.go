package host

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
)

func TestAPropertyIsSecretWhateverTheOthersSay(t *testing.T) {
	properties := make(map[string]string)
	for i := range 50 { // so many that some are neighbors in any order of the map
		properties[fmt.Sprint("spark.options", i)] = "--no-password"
		properties[fmt.Sprint("spark.db.token", i)] = fmt.Sprintf("xyzzy-%02d", i)
	}
	secrets := new(Config).secretsIn(properties)
	for i := range 50 {
		if got := secrets.TextIfKnown(fmt.Sprintf("xyzzy-%02d", i)); got != redact.Mask {
			t.Fatalf("the secret %q is shown", got)
		}
	}
}

func TestASecretThatContainsAnotherIsHiddenEntirely(t *testing.T) {
	app := &fsm.App{Spec: []byte(`{"properties": {"spark.db.password": "xyzzy/token=42"}}`)}
	if got := new(Host).redactor(app)("xyzzy/token=42"); got != redact.Mask {
		t.Errorf("the secret is shown as %q", got)
	}
}
