package rest

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Drivers log the reason, so it contains no secrets, also if only the properties tell that they are some.
func TestExecutorFailuresAreReportedWithoutSecrets(t *testing.T) {
	h := newHost()
	a := api.Application{
		ID: "a", Name: "a", DriverURL: "spark://CoarseGrainedScheduler@h:1",
		Properties: map[string]string{"spark.executorEnv.DB_PASSWORD": "tiger-1"},
	}
	if _, _, err := h.apps.Register(t.Context(), a, api.Request{}); err != nil {
		t.Fatal(err)
	}
	h.subscribe("a")
	id := h.launch("a")
	doc, s := document(t), newServer(t, hostConfig(h), h.node)
	path := "/v1/apps/a/executors/" + id + "/failure"
	h.says("a", id, strings.Repeat("INFO Executor: x\n", 10_000)+
		"ERROR CoarseGrainedExecutorBackend: Executor self-exiting\norg.apache.spark.SparkException: no scott:tiger-1 at jdbc://u:lion@h, token=cub\n\tat A.b(C.scala:1)\n")
	if code := check(t, doc, s, "GET", path, ""); code != 200 {
		t.Errorf("got status %d, want 200", code)
	}
	why := get[api.Failure](t, s, path)
	if want := "org.apache.spark.SparkException: no scott:*********(redacted) at "; !strings.HasPrefix(why.Reason, want) {
		t.Errorf("got %+v, want a reason that starts with %q", why, want)
	}
	for _, secret := range []string{"tiger-1", "lion", "cub"} {
		if strings.Contains(why.Reason+why.Stderr, secret) {
			t.Errorf("got %+v, want %s redacted", why, secret)
		}
	}
}
