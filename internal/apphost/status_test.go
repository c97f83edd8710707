package apphost

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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

func TestAnApplicationThatIsNotHostedIsNotShown(t *testing.T) {
	f := newFixture(t, nil)
	f.write(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "own"})
	own, _ := f.state.App("own")
	_, err := f.Explain("own")
	assert.ErrorIs(t, "Explain", err, ErrNotFound)
	_, err = f.Executors(f.state.View(), "own")
	assert.ErrorIs(t, "Executors", err, ErrNotFound)
	assert.ErrorIs(t, "Away", f.Away(t.Context(), "own"), ErrNotFound)
	for _, c := range []*fsm.Change{{App: own}, {}} {
		_, shown := f.Event(c)
		assert.Equal(t, "an event is shown", shown, false)
	}
}

func TestAWebUIWithASecretIsLeftOut(t *testing.T) {
	f := newFixture(t, nil)
	a := app("a", "spark.db.password", "xyzzy-1234")
	a.WebUIURL = "http://h/xyzzy-1234"
	f.register(a)
	assert.Equal(t, "the web UI", f.status("a").WebUIURL, "")
}

func TestWhatOutlivesAnApplicationHasNoSecrets(t *testing.T) {
	f := newFixture(t, nil)
	f.log.Clocked.Store(true)
	a := app("a", "spark.db.password", "xyzzy-1234", "spark.mesos.task.labels", "team:etl,db:xyzzy-1234")
	a.Name = "report xyzzy-1234"
	f.register(a)
	f.do(f.Stop(t.Context(), "a", "xyzzy-1234 was refused", propose.Request{}))
	stored, _ := f.state.App("a")
	texts := fmt.Sprintln(stored.Summary.Name, stored.Summary.Labels, stored.StopReason)
	assert.Contains(t, texts, "report", "team:etl", "was refused")
	assert.NotContains(t, texts, "xyzzy")
}
