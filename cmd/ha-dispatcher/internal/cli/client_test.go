package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Whoever has not started anything is told so at once.
func TestWithoutAServerTheErrorSaysHowToStartOne(t *testing.T) {
	f := ClientFlags{}
	f.RegisterWithoutJSON(new(cobra.Command))
	f.Servers = []string{netutil.ReserveAddr(t)}
	const want = "start 'ha-dispatcher dev', name your servers with --server, or choose a cluster with 'ha-dispatcher context use'"
	if _, err := f.Client(); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want advice on how to start or name a server", err)
	}
}

func TestAClientCertificateNeedsNoCAFile(t *testing.T) {
	pair := assert.Must(certs.NewAuthority(time.Now().Add(time.Hour)))
	t.Chdir(t.TempDir())
	assert.NoError(t, os.WriteFile("c.pem", pair.Certificate, 0o600))
	assert.NoError(t, os.WriteFile("c.key", pair.Key, 0o600))
	_, conf, err := (&Credentials{CertFile: "c.pem", KeyFile: "c.key"}).Load()
	assert.NoError(t, err)
	assert.Equal(t, "certificates", len(conf.Certificates), 1)
	assert.Equal(t, "CAs in place of the system's", conf.RootCAs, nil)
	_, _, err = (&Credentials{CAFile: "c.key"}).Load()
	assert.ErrorContains(t, err, "contains no certificate")
}
