package secret_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheSecretOfAnApplicationNeedsSaltAndKey(t *testing.T) {
	salt := []byte(secret.Random())
	s := secret.OfApp(salt, "key")
	assert.Equal(t, "the secret that is derived again", secret.OfApp(salt, "key"), s)
	assert.Equal(t, "the secret counts as an application's", secret.IsOfApp(s), true)
	hash := secret.Hash(s)
	if !secret.Matches(hash, s) {
		t.Error("it does not match its hash")
	}
	for name, other := range map[string]string{
		"another key": secret.OfApp(salt, "kez"), "another salt": secret.OfApp([]byte(secret.Random()), "key"),
		"nothing": "", "the hash itself": string(hash), "a part": s[:len(s)-1],
	} {
		if secret.Matches(hash, other) {
			t.Errorf("%s matches", name)
		}
	}
	if secret.Matches(nil, "") {
		t.Error("an application without a secret has the empty one")
	}
}

func TestTheSecretOfADriverNamesItsTask(t *testing.T) {
	one, other := secret.OfDriver("driver-1.x-retry-2"), secret.OfDriver("driver-1.x-retry-2")
	task, ok := secret.DriverTask(one)
	assert.Equal(t, "the secret names a task", ok, true)
	assert.Equal(t, "the secret's task", task, "driver-1.x-retry-2")
	if one == other {
		t.Errorf("two secrets of one task: got %s twice, want different ones", one)
	}
	for _, text := range []string{"", "driver_", "driver_x", "driver-1.y", secret.OfApp(nil, "k")} {
		if task, ok := secret.DriverTask(text); ok {
			t.Errorf("%q names the task %q", text, task)
		}
	}
}
