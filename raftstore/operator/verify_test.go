package operator_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestVerifyNamesTheSkippedFieldsBesideItsTable(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	routes := http.NewServeMux()
	routes.Handle("/", s.handler(s.Nodes[0]))
	routes.HandleFunc("/cluster/verify", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"SkippedFields":["Total","Orders[].Price"]}`)
	})
	server := httptest.NewServer(routes)
	defer server.Close()
	s.urls["n1"] = server.URL
	if table := s.online(0, "VerifyMarshaled: Total, Orders[].Price", "verify"); strings.Contains(table, "Total") {
		t.Errorf("the table has changed:\n%s", table)
	}
}
