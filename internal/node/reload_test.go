package node_test

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestATokenFileThatCannotBeReloadedIsAWarning(t *testing.T) {
	cfg := single(t)
	requireTokens(&cfg, tokens(t))
	cfg.REST.Auth.AnonymousReads = true
	n := start(t, cfg)
	shown := func(url string) bool {
		_, body := get(t, url)
		return strings.Contains(body, "keeps accepting the old tokens")
	}
	assert.NoError(t, os.WriteFile(cfg.REST.Auth.TokenFile, []byte("ann:short\n"), 0o600))
	testutil.WaitUntil(t, "the warning", func() bool { return shown(n.RESTURL()+"/v1/cluster") && shown(n.WebURL()+"/drivers") })
	if _, body := get(t, n.RESTURL()+"/v1/cluster"); strings.Contains(body, `"certificates"`) {
		t.Errorf("the token file is listed as a certificate: %s", body)
	}
	assert.NoError(t, os.WriteFile(cfg.REST.Auth.TokenFile, []byte("bob:"+token+"\n"), 0o600))
	testutil.WaitUntil(t, "the end of the warning", func() bool { return !shown(n.RESTURL() + "/v1/cluster") })
}

// Otherwise, an operator would believe that the edit has revoked a token.
func TestAWarningNamesTheTokenFileThatCannotBeReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		metricsFile := privateFile(t, []byte("prometheus:prometheus-0123456789"))
		n := startGuarded(t, func(c *node.Config) { c.REST.Auth.MetricsTokenFile, c.REST.Auth.AnonymousReads = metricsFile, true })
		for broken, intact := range map[string]string{metricsFile: n.tokenFile, n.tokenFile: metricsFile} {
			content := assert.Must(os.ReadFile(broken))
			assert.NoError(t, os.WriteFile(broken, []byte("ann:short"), 0o600))
			time.Sleep(time.Minute)
			r := assert.Must(http.NewRequestWithContext(t.Context(), http.MethodGet, n.RESTURL()+"/v1/cluster", http.NoBody))
			r.Close = true
			w := assert.Must(n.client.Do(r))
			cluster := string(assert.Must(io.ReadAll(w.Body)))
			w.Body.Close()
			assert.Contains(t, cluster, "cannot reload "+broken)
			assert.NotContains(t, cluster, intact)
			assert.NoError(t, os.WriteFile(broken, content, 0o600))
		}
	})
}

func TestDoubledSlashesRedirectPagesAndFailWrites(t *testing.T) {
	web := start(t, single(t)).WebURL()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, web+"//timeline", nil)
	assert.NoError(t, err)
	req.Close = true
	resp, err := http.DefaultTransport.RoundTrip(req)
	assert.NoError(t, err)
	defer resp.Body.Close()
	if to := resp.Header.Get("Location"); to != "../timeline" {
		t.Errorf("redirected to %q, want ../timeline", to)
	}
	if status, body := do(t, http.MethodPost, web+"/v1/drivers//resubmit", ""); status != http.StatusBadRequest {
		t.Errorf("got %d %s, want 400", status, body)
	}
}
