package localmesos

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file does the work of Mesos' fetcher: it copies the URIs of a command into the sandbox, where extract.go unpacks
// archives. It has no cache. Every write goes through an os.Root, so no file name can lead out of the sandbox.

// fetchAll downloads the URIs of a command into its sandbox. Mesos does not keep their order, so fetchAll reverses it,
// which exposes code that relies on it.
func fetchAll(ctx context.Context, uris []mesos.CommandInfo_URI, sandbox string, opts *Options) error {
	if len(uris) == 0 {
		return nil
	}
	root, err := os.OpenRoot(sandbox)
	if err != nil {
		return fmt.Errorf("Failed to fetch all URIs: %w", err)
	}
	defer root.Close()
	for i := range slices.Backward(uris) {
		if err := fetch(ctx, &uris[i], root, opts); err != nil {
			return fmt.Errorf("Failed to fetch all URIs: '%s': %w", redactURI(uris[i].Value), err)
		}
	}
	return nil
}

// redactURI removes the password, the query and the fragment from a URI. They may contain tokens and signatures, and
// the framework gets the message and may log it.
func redactURI(uri string) string {
	u, err := url.Parse(uri)
	if err != nil {
		return "a malformed URI"
	}
	u.RawQuery, u.Fragment = "", ""
	return u.Redacted()
}

// fetch downloads one URI into the sandbox, and then makes it executable or extracts it, as the URI asks.
func fetch(ctx context.Context, uri *mesos.CommandInfo_URI, root *os.Root, opts *Options) error {
	name, err := outputName(uri)
	if err != nil {
		return err
	}
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	source, err := openURI(ctx, uri.Value, opts)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := writeFile(ctx, root, name, source, 0o644); err != nil {
		return err
	}
	switch {
	case uri.GetExecutable(): // never extracted
		return root.Chmod(name, 0o755)
	case uri.Extract == nil || *uri.Extract:
		extracted, err := extract(ctx, root, name)
		if extracted && err == nil && uri.GetCache() { // Mesos unpacks it from its cache, and makes no copy
			return root.Remove(name)
		}
		return err
	}
	return nil
}

// outputName returns the name of a URI's file in the sandbox. Like Mesos, it does not strip queries or decode
// escapes (src/slave/containerizer/fetcher.cpp, basename).
func outputName(uri *mesos.CommandInfo_URI) (string, error) {
	if strings.ContainsAny(uri.Value, `'\`) {
		return "", errors.New("illegal characters in URI")
	}
	name := cmp.Or(uri.GetOutputFile(), uri.Value[strings.LastIndexByte(uri.Value, '/')+1:])
	if !filepath.IsLocal(name) || name == "." {
		return "", fmt.Errorf("%q is not a file name within the sandbox", name)
	}
	return name, nil
}

// openURI opens a file, http or https URI. A value without a scheme is a local path.
func openURI(ctx context.Context, value string, opts *Options) (io.ReadCloser, error) {
	scheme, rest, ok := strings.Cut(value, "://")
	if !ok {
		scheme, rest = "file", value
	}
	switch scheme {
	case "file":
		return openLocal(strings.TrimPrefix(rest, "localhost"))
	case "http", "https":
		return openHTTP(ctx, value, opts)
	}
	return nil, fmt.Errorf("the embedded Mesos fetches file, http and https URIs, not %q", scheme)
}

// openLocal opens a regular file by its absolute path.
func openLocal(p string) (io.ReadCloser, error) {
	if !filepath.IsAbs(p) {
		return nil, fmt.Errorf("a local path must be absolute")
	}
	info, err := os.Stat(p)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("not a regular file")
	}
	return os.Open(p)
}

// openHTTP starts a download and returns its body. Its errors do not contain the URL.
func openHTTP(ctx context.Context, value string, opts *Options) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, value, nil)
	if err != nil {
		return nil, errors.New("not a valid URL") // err contains the URL with its secrets
	}
	// A separate transport leaves no idle connection open.
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ForceAttemptHTTP2: true,
		DialContext: netutil.DialFunc(opts.Network, net.Dialer{}),
	}
	if opts.FetchCAFile != "" {
		pem, err := textfile.ReadRaw(opts.FetchCAFile)
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem)
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return nil, errors.Unwrap(err) // err is always a url.Error, which adds the URL
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("the server responded %s", resp.Status)
	}
	return resp.Body, nil
}

// writeFile copies r to a file in the sandbox until ctx ends.
func writeFile(ctx context.Context, root *os.Root, name string, r io.Reader, mode os.FileMode) error {
	f, err := root.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, contextReader{ctx, r})
	return cmp.Or(err, f.Close())
}

// contextReader is a reader that fails once ctx is done, so that a kill interrupts a long copy.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}
