package client

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestAWrongPrefixIsNotBlamedOnTheNode(t *testing.T) {
	for _, c := range []struct{ prefix, seen, want string }{
		{"/prefix/v1", "v1", "leave /v1 out"},
		{"/prefix/extra", "extra", "with the prefix /extra:"},
	} {
		server := "http://proxy" + c.prefix
		reply := &http.Response{StatusCode: api.StatusUnknownProtocol, Request: httptest.NewRequest(http.MethodGet, server+"/v1/drivers", nil)}
		e := apiError(server, reply, []byte(`{"message":"Unknown protocol version '`+c.seen+`'."}`))
		if errors.Is(e, ErrNotOffered) || !strings.Contains(e.Message, c.want) {
			t.Errorf("%s: got %v, want an error with %q that is not ErrNotOffered", server, e, c.want)
		}
	}
}
