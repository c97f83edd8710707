package scheduler

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAMasterWithMesosDefaultCiphersIsReached(t *testing.T) {
	master := httptest.NewUnstartedServer(http.NotFoundHandler())
	master.TLS = &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA}}
	master.StartTLS()
	defer master.Close()
	roots := x509.NewCertPool()
	roots.AddCert(master.Certificate())
	if err := Reach(t.Context(), Config{Master: master.URL, TLS: &tls.Config{RootCAs: roots}}); err != nil {
		t.Error(err)
	}
}

func TestMesosIsReachedIfAnyMasterResponds(t *testing.T) {
	up := httptest.NewServer(http.NotFoundHandler())
	defer up.Close()
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer down.Close()
	reach := func(masters string) error {
		return assert.Must(New(Config{Master: masters, Framework: &mesos.FrameworkInfo{Name: "f"}})).Reach(t.Context())
	}
	assert.ErrorContains(t, reach(down.URL), "no mesos master responds")
	assert.NoError(t, reach(down.URL+","+up.Listener.Addr().String()))
}
