package dispatcher

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// timeout is how long a receiver has to respond.
const timeout = 15 * time.Second

// errURL is the error for a URL that no request can be sent to.
var errURL = errors.New("the URL must begin with https:// or http:// and a host, and have no white space")

// checkWebhook validates a new webhook, and returns the key in its secret.
func checkWebhook(w api.NewWebhook) (key []byte, _ error) {
	u, err := url.Parse(w.URL)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Hostname() == "" || strings.Contains(w.URL, " ") {
		return nil, errURL
	}
	encoded, found := strings.CutPrefix(w.Secret, api.WebhookSecretPrefix)
	key, err = base64.StdEncoding.DecodeString(encoded)
	if !found || err != nil || len(key) < 24 || len(key) > 64 {
		return nil, errors.New("the secret must be " + api.WebhookSecretPrefix + ", followed by 24 to 64 random bytes in base64")
	}
	return key, nil
}

// sendWebhook posts m to h, signed at the time now. It fails unless the receiver responds with a status of 2xx. dialer may be nil.
func sendWebhook(ctx context.Context, dialer netutil.Dialer, h *fsm.Webhook, m api.Notification, now time.Time) error {
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, h.Url, bytes.NewReader(body))
	if err != nil {
		return errURL
	}
	timestamp := strconv.FormatInt(now.Unix(), 10)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", "ha-dispatcher")
	r.Header.Set("Webhook-Id", m.ID)
	r.Header.Set("Webhook-Timestamp", timestamp)
	r.Header.Set("Webhook-Signature", sign(h.Key, m.ID, timestamp, body))
	client := http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: netutil.DialFunc(dialer, net.Dialer{Timeout: timeout}),
			TLSHandshakeTimeout: timeout, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(r)
	if err != nil {
		return withoutURL(err)
	}
	response.Body.Close() // it is not read, because it may quote the URL
	switch response.StatusCode / 100 {
	case 2:
		return nil
	case 3:
		return fmt.Errorf("the receiver responds with a redirect (%d), which is not followed; set the final URL", response.StatusCode)
	}
	return fmt.Errorf("the receiver responds with status %d", response.StatusCode)
}

// sign returns the value of the header Webhook-Signature.
func sign(key []byte, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// withoutURL describes the error of a request in words of our own, because those of net/http quote the URL or its host.
func withoutURL(err error) error {
	var errno syscall.Errno
	switch {
	case errors.As(err, new(*net.DNSError)):
		return errors.New("the name of the receiver's host cannot be resolved")
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return errors.New("the receiver's certificate has expired, is for another host, or is from a CA that the node does not trust; " +
			"SSL_CERT_FILE can name a file with CAs")
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("the receiver does not respond within %s", timeout)
	case errors.As(err, &errno):
		return fmt.Errorf("the receiver cannot be reached: %w", errno)
	}
	return errors.New("the connection ends without a valid response; check the URL's scheme and port, and any proxy")
}
