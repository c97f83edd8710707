package localmesos

import (
	"archive/tar"
	"archive/zip"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// This file does the work of Mesos' fetcher: it copies the URIs of a command into the sandbox, and unpacks archives. It
// has no cache. Every write goes through an os.Root, so neither a file name nor a link in an archive can lead out of
// the sandbox.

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
	if dir := path.Dir(name); dir != "." {
		if err := root.MkdirAll(dir, 0o755); err != nil {
			return err
		}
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
	name := uri.GetOutputFile()
	if name == "" {
		_, rest, found := strings.Cut(uri.Value, "://")
		if !found {
			rest = uri.Value
		}
		name = rest[strings.LastIndexByte(rest, '/')+1:]
	}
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
		DialContext: dial.ContextFunc(opts.Network, net.Dialer{}),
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
	if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
		return nil, urlErr.Err // omits the URL
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("the server responded %s", resp.Status)
	}
	return resp.Body, nil
}

// writeFile copies r to a file in the sandbox until ctx ends.
func writeFile(ctx context.Context, root *os.Root, name string, r io.Reader, mode os.FileMode) (err error) {
	f, err := root.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := f.Close(); err == nil {
			err = closeErr
		}
	}()
	_, err = io.Copy(f, contextReader{ctx, r})
	return err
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

// extract unpacks the file name into the top of the sandbox, and reports whether its suffix is that of an archive. It
// leaves other files alone.
func extract(ctx context.Context, root *os.Root, name string) (bool, error) {
	f, err := root.Open(name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	hasSuffix := func(suffixes ...string) bool {
		for _, s := range suffixes {
			if strings.HasSuffix(name, s) {
				return true
			}
		}
		return false
	}
	switch {
	case hasSuffix(".tar"):
		err = extractTar(ctx, root, f)
	case hasSuffix(".tgz", ".tar.gz"):
		var z *gzip.Reader
		if z, err = gzip.NewReader(f); err == nil {
			err = extractTar(ctx, root, z)
		}
	case hasSuffix(".tbz2", ".tar.bz2"):
		err = extractTar(ctx, root, bzip2.NewReader(f))
	case hasSuffix(".zip"):
		err = extractZip(ctx, root, f)
	case hasSuffix(".txz", ".tar.xz"):
		err = errors.New("xz archives are not supported by the embedded Mesos")
	case hasSuffix(".gz"):
		var z *gzip.Reader
		if z, err = gzip.NewReader(f); err == nil {
			err = writeFile(ctx, root, strings.TrimSuffix(path.Base(name), ".gz"), z, 0o644)
		}
	default:
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("extracting: %w", err)
	}
	return true, nil
}

// extractTar unpacks a tar archive. It skips entries other than directories, regular files and links.
func extractTar(ctx context.Context, root *os.Root, r io.Reader) error {
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := path.Join(".", h.Name)
		if err := makeParent(root, name); err != nil {
			return err
		}
		switch mode := fs.FileMode(h.Mode).Perm(); h.Typeflag {
		case tar.TypeDir:
			err = root.MkdirAll(name, mode|0o700)
		case tar.TypeReg:
			// Chmod sets the bits that the umask has removed.
			if err = writeFile(ctx, root, name, archive, mode); err == nil {
				err = root.Chmod(name, mode)
			}
		case tar.TypeSymlink:
			err = root.Symlink(h.Linkname, name)
		case tar.TypeLink:
			err = root.Link(path.Join(".", h.Linkname), name)
		}
		if err != nil {
			return err
		}
	}
}

// extractZip unpacks a zip archive.
func extractZip(ctx context.Context, root *os.Root, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	archive, err := zip.NewReader(f, info.Size())
	if err != nil {
		return err
	}
	for _, entry := range archive.File {
		if err := extractZipEntry(ctx, root, path.Join(".", entry.Name), entry); err != nil {
			return err
		}
	}
	return nil
}

// extractZipEntry unpacks one entry of a zip archive as name.
func extractZipEntry(ctx context.Context, root *os.Root, name string, entry *zip.File) error {
	if err := makeParent(root, name); err != nil {
		return err
	}
	if entry.FileInfo().IsDir() {
		return root.MkdirAll(name, 0o755)
	}
	r, err := entry.Open()
	if err != nil {
		return err
	}
	defer r.Close()
	mode := entry.Mode()
	if mode&fs.ModeSymlink != 0 {
		// The content of the entry is the link's target, which cannot be longer than a path.
		target, err := io.ReadAll(io.LimitReader(r, 4096))
		if err != nil {
			return err
		}
		return root.Symlink(string(target), name)
	}
	if err := writeFile(ctx, root, name, r, mode.Perm()); err != nil {
		return err
	}
	return root.Chmod(name, mode.Perm()|0o400)
}

// makeParent checks the name of an archive's entry and creates its directory. It rejects names that are not ASCII,
// which Mesos cannot unpack because its fetcher uses libarchive without a locale.
func makeParent(root *os.Root, name string) error {
	if strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return fmt.Errorf("Failed to read archive header: the name %q cannot be converted to the current locale", name)
	}
	if !filepath.IsLocal(name) {
		return fmt.Errorf("entry %q leads out of the sandbox", name)
	}
	return root.MkdirAll(path.Dir(name), 0o755)
}
