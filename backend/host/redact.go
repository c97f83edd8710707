package host

import (
	"cmp"
	"encoding/json"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// secretsIn returns a redactor that knows the secrets in an application's properties.
func (c *Config) secretsIn(properties map[string]string) redact.Redactor {
	pattern := cmp.Or(c.Redaction, redact.DefaultPattern)
	var secrets []string
	for key, value := range properties {
		secrets = append(secrets, redact.Secrets(pattern, []string{key + "=" + value})...)
	}
	return redact.New(nil, redact.KnownSecrets(secrets))
}

// redactor returns a function that redacts texts about an application, which may be nil. It decodes the
// specification only if a text is long enough to repeat a secret.
func (h *Host) redactor(a *fsm.App) func(string) string {
	secrets := sync.OnceValue(func() redact.Redactor {
		var spec api.Application
		_ = json.Unmarshal(a.Spec, &spec) // a damaged one has no known secrets
		return h.cfg.secretsIn(spec.Properties)
	})
	return func(text string) string {
		if a != nil && len(text) >= redact.MinKnownSecretLen {
			text = secrets().TextIfKnown(text)
		}
		return query.Redact(text)
	}
}
