package rest

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnotherUnixUserGetsOnlyWhatIsPublicOrItsSecretOpens(t *testing.T) {
	h := newHost()
	mine := h.app(t, "a", 1)
	h.app(t, "b", 1)
	id := h.submitNamed("job", "")
	_, ofDriver, _ := h.launchWithSecrets(id)
	s := newServer(t, hostConfig(h), h.node)
	asOther := &struct{ http.Handler }{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), peerKey{}, func() error { return errors.New("another user") })))
	})}
	driver := []string{"Authorization", "Bearer " + ofDriver}
	const app = `{"id":"c","name":"x","driverUrl":"spark://CoarseGrainedScheduler@h:1"}`
	for _, c := range []struct {
		method, path, body string
		header             []string
		want               int
	}{
		{"GET", "/v1/openapi.json", "", nil, 200},
		{"GET", "/v1/drivers", "", nil, 403},
		{"GET", "/v1/drivers", "", mine, 403},
		{"GET", "/v1/drivers", "", driver, 403},
		{"POST", "/v1/submissions/kill/" + id, "", nil, 403},
		{"GET", "/v1/apps/a", "", mine, 200},
		{"GET", "/v1/apps/b", "", mine, 403},
		{"POST", "/v1/apps", app, nil, 403},
	} {
		assert.Equal(t, c.method+" "+c.path, do(asOther, c.method, c.path, c.body, c.header...).Code, c.want)
	}
	assert.Contains(t, do(asOther, "POST", "/v1/apps", app, driver...).Body.String(), "can only register its own applications")
}
