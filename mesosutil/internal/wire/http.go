// Package wire is the HTTP transport shared by the scheduler and executor API clients. It sends calls to
// Mesos and reads RecordIO streams.
package wire

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// MaxErrorText is how much of an error response is read, in bytes.
const MaxErrorText = 4 << 10

// ErrTooLarge means that a call was not sent because of its size.
var ErrTooLarge = errors.New("the call is too large")

// Options configures an HTTP client.
type Options struct {
	Timeout     time.Duration // to connect, and for the TLS handshake
	TLS         *tls.Config
	Dialer      mesosutil.Dialer // nil means TCP
	Codec       mesosutil.Codec
	Credentials *mesosutil.Credentials // may be nil; sent only if they include a secret
}

// HTTP is a client for Mesos' HTTP APIs. Its only state is its idle connections, and it is safe for
// concurrent use.
type HTTP struct {
	Codec       encoding.Codec
	Client      *http.Client
	credentials *mesosutil.Credentials
}

// New creates a client. It returns an error if the codec is unknown.
func New(o Options) (*HTTP, error) {
	codec := codecs.ByMediaType[codecs.MediaTypeProtobuf]
	switch o.Codec {
	case mesosutil.CodecProtobuf:
	case mesosutil.CodecJSON:
		codec = codecs.ByMediaType[codecs.MediaTypeJSON]
		codec.NewDecoder = newJSONDecoder
	default:
		return nil, fmt.Errorf("codec %q is neither %q nor %q", o.Codec, mesosutil.CodecProtobuf, mesosutil.CodecJSON)
	}
	transport := &http.Transport{
		DialContext:         netutil.DialFunc(o.Dialer, net.Dialer{Timeout: o.Timeout, KeepAlive: 15 * time.Second}),
		TLSHandshakeTimeout: o.Timeout,
		MaxIdleConnsPerHost: 16, // lets concurrent calls reuse connections
		IdleConnTimeout:     90 * time.Second,
		DisableCompression:  true, // gzip would delay events in its buffer
	}
	transport.TLSClientConfig = certs.ForMesos(o.TLS)
	return &HTTP{
		Codec: codec, credentials: o.Credentials,
		Client: &http.Client{
			Transport:     transport,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}, nil
}

// Close closes idle connections.
func (h *HTTP) Close() { h.Client.CloseIdleConnections() }

// Do sends a request. It does not follow redirects, so that the caller can decide where calls and credentials go.
func (h *HTTP) Do(req *http.Request) (*http.Response, error) { return h.Client.Do(req) }

// Request encodes call, and returns the POST request that sends it to the URL endpoint. The error wraps ErrTooLarge if
// the encoded call exceeds mesossize.MaxCall.
func (h *HTTP) Request(ctx context.Context, endpoint string, call encoding.Marshaler) (*http.Request, error) {
	var body bytes.Buffer
	if err := h.Codec.NewEncoder(encoding.SinkWriter(&body)).Encode(call); err != nil {
		return nil, fmt.Errorf("encoding %T: %w", call, err)
	}
	if body.Len() > mesossize.MaxCall {
		return nil, fmt.Errorf("%w: it has %d bytes, and at most %d are allowed; send less at a time",
			ErrTooLarge, body.Len(), mesossize.MaxCall)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, &body)
	if err != nil {
		return nil, err
	}
	mediaType := h.Codec.Type.ContentType()
	req.Header.Set("Content-Type", mediaType)
	req.Header.Set("Accept", mediaType)
	if secret := h.credentials.Secret(); secret != "" {
		req.SetBasicAuth(h.credentials.Principal(), secret)
	}
	return req, nil
}

// ErrorText reads at most MaxErrorText bytes of an error response, and returns them as one line of valid UTF-8.
func ErrorText(body io.Reader) string {
	raw, _ := io.ReadAll(io.LimitReader(body, MaxErrorText))
	return strings.Join(strings.Fields(strings.ToValidUTF8(string(raw), "?")), " ")
}

// IsAuthorizationDenial reports whether a 403 with this text means that the principal is not authorized. Mesos
// sends no text when an authorizer denies a request. Proxies and the Mesos in 'ha-dispatcher dev' also
// return 403 for other reasons, such as a host name that is not allowed.
func IsAuthorizationDenial(text string) bool {
	lower := strings.ToLower(text)
	return text == "" || strings.Contains(lower, "principal") || strings.Contains(lower, "authoriz")
}
