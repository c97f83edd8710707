package launch_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

func TestTextsThatRepeatASecretAreRedacted(t *testing.T) {
	for _, c := range []struct {
		pattern                 *regexp.Regexp
		key, secret, text, want string
	}{
		{redact.DefaultPattern, "DB_PASS", "xyzzy-1", "a:xyzzy-1,b:c", "a:#,b:c"},
		{redact.DefaultPattern, "DB_PASS", "xy:zz,y1", `a:xy\:zz\,y1,b:c`, "a:#,b:c"},
		{redact.DefaultPattern, "DB_PASS", "etl", "team:etl", "team:etl"},
		{redact.DefaultPattern, "TEAM", "finance", "password:xyzzy-1,team:finance", "password:#,team:finance"},
		{redact.DefaultPattern, "TEAM", "finance", "team:finance,app:token-service", "team:finance,app:token-service"},
		{regexp.MustCompile("PIN"), "PIN", "123456", "123456:a", "#:a"},
	} {
		d := launch.Description{Environment: []launch.KV{{Key: c.key, Value: c.secret}}, Properties: []launch.KV{{Key: launch.KeyLabels, Value: c.text}}}
		if got := strings.ReplaceAll(d.WithoutSecrets(c.pattern, c.text), redact.Mask, "#"); got != c.want {
			t.Errorf("%q with %s=%s: got %q, want %q", c.text, c.key, c.secret, got, c.want)
		}
	}
}
