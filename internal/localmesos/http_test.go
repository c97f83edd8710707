package localmesos

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// stalledClient is a response whose client has stopped reading.
type stalledClient struct {
	*httptest.ResponseRecorder
	whileStalled func()
}

func (c stalledClient) Write(p []byte) (int, error) {
	c.whileStalled()
	return c.ResponseRecorder.Write(p)
}

func TestAClientThatStopsReadingHoldsUpNobodyElse(t *testing.T) {
	m := ForTest(t, Options{})
	for _, path := range []string{
		"/slave(1)/state", "/state", "/slaves", "/tasks", "/frameworks", "/maintenance/status", "/registrar(1)/registry", "/metrics/snapshot",
	} {
		w := stalledClient{httptest.NewRecorder(), func() {
			done := make(chan struct{})
			go func() {
				defer close(done)
				m.Agents()
			}()
			select {
			case <-done:
			case <-time.After(10 * time.Second):
				t.Errorf("%s holds the lock while it writes its response", path)
			}
		}}
		m.servers[0].http.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, m.URL()+path, nil))
		assert.Equal(t, "the status of "+path, w.Code, http.StatusOK)
	}
}
