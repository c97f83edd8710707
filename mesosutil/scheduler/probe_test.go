package scheduler

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"testing"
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
