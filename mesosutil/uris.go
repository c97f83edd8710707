package mesosutil

import (
	"fmt"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// FetchURIs returns one entry for Mesos' fetcher for each URI. URIs are trimmed, and blank ones are dropped.
//
// cache asks the fetcher to keep the files for later tasks on the agent. There are two exceptions: a URI with a query,
// because signed URLs never repeat, and a single file compressed with gzip, which would be unpacked under its name in
// the cache. The other flags keep Mesos' defaults, so archives are unpacked. An archive that comes from the cache is
// only unpacked, and not also copied to the sandbox.
//
// The fetcher names a file after the end of its URI, whatever that contains. An entry therefore sets an output file if
// URIFileName differs from that name.
func FetchURIs(uris []string, cache bool) []mesos.CommandInfo_URI {
	out := make([]mesos.CommandInfo_URI, 0, len(uris))
	for _, u := range uris {
		if u = strings.TrimSpace(u); u == "" {
			continue
		}
		parsed := parseURI(u)
		gzipped := strings.HasSuffix(parsed.path, ".gz") && !strings.HasSuffix(parsed.path, ".tar.gz")
		entry := mesos.CommandInfo_URI{Value: parsed.fetcherForm(), Cache: new(cache && parsed.query == "" && !gzipped)}
		if name := parsed.fileName(); name != "" && name != entry.Value[strings.LastIndexByte(entry.Value, '/')+1:] {
			entry.OutputFile = &name
		}
		out = append(out, entry)
	}
	return out
}

// URIFileName returns the last segment of a URI or path, which is the name of
// the file in the sandbox. It is decoded, and has no query or fragment. Trailing
// slashes are ignored; if nothing else is left, it returns "".
//
//	http://h/x/app.jar            → app.jar
//	file:/x/my%20app.py           → my app.py
//	https://h/x/app.jar?sig=a/b   → app.jar
func URIFileName(uri string) string { return parseURI(uri).fileName() }

// parsedURI is a URI or a path, split into the parts that matter for fetching. url.Parse is not used, because it
// rejects many URIs that users write.
type parsedURI struct {
	scheme string // "" for a path, which is not encoded
	path   string // including the host
	query  string // including the question mark
}

// parseURI splits uri, and drops its fragment. A "file:" or "local:" URI names a file on the agent, so the result has
// only a path. Text without a scheme is taken as a path, unchanged.
func parseURI(uri string) parsedURI {
	scheme, rest, found := strings.Cut(uri, ":")
	if !found || !isScheme(scheme) {
		return parsedURI{path: uri}
	}
	u := parsedURI{scheme: strings.ToLower(scheme)}
	u.path, _, _ = strings.Cut(rest, "#")
	if at := strings.IndexByte(u.path, '?'); at >= 0 {
		u.path, u.query = u.path[:at], u.path[at:]
	}
	if u.scheme != "file" && u.scheme != "local" {
		return u
	}
	if strings.HasPrefix(u.path, "file:") || strings.HasPrefix(u.path, "local:") {
		return parseURI(u.path)
	}
	if strings.HasPrefix(uri, "file:///") && netutil.DecodePercent(uri) == uri {
		return parsedURI{path: uri} // the fetcher understands this form
	}
	return parsedURI{path: strings.TrimPrefix(netutil.DecodePercent(u.path), "//localhost")}
}

// isScheme reports whether s is a URI scheme: a letter, followed by letters, digits, "+", "-" or ".".
func isScheme(s string) bool {
	for i, c := range s {
		letter := 'a' <= c|0x20 && c|0x20 <= 'z' // setting bit 0x20 converts an ASCII letter to lower case
		if !letter && (i == 0 || !strings.ContainsRune("0123456789+-.", c)) {
			return false
		}
	}
	return s != ""
}

// fileName implements URIFileName.
func (u parsedURI) fileName() string {
	path := u.path
	if hostAndPath, found := strings.CutPrefix(path, "//"); found && u.scheme != "" {
		_, path, _ = strings.Cut(hostAndPath, "/")
	}
	path = strings.TrimRight(path, "/")
	name := path[strings.LastIndexByte(path, '/')+1:]
	if u.scheme != "" {
		name = netutil.DecodePercent(name)
	}
	return name[strings.LastIndexByte(name, '/')+1:] // a slash may have been encoded
}

// fetcherForm returns u in the form that Mesos' fetcher needs: a path for a local file, a valid URL for the schemes
// that curl fetches, and otherwise the unencoded text that `hadoop fs` expects.
func (u parsedURI) fetcherForm() string {
	switch u.scheme {
	case "":
		return u.path
	case "http", "https", "ftp", "ftps":
		return u.scheme + ":" + encodeIllegal(u.path+u.query)
	}
	return u.scheme + ":" + netutil.DecodePercent(u.path) + u.query
}

// encodeIllegal percent-encodes the characters that curl or the fetcher reject in a URL.
func encodeIllegal(text string) string {
	var b strings.Builder
	for i := range len(text) {
		if c := text[i]; c <= ' ' || c == 0x7f || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// PackageBaseName returns the part of a Spark package's file name with which
// its unpacked directory should start, according to Spark: the text up to the
// first dot.
//
//	s3a://b/spark-3.5.1-bin.tgz → spark-3
func PackageBaseName(uri string) string {
	base, _, _ := strings.Cut(URIFileName(uri), ".")
	return base
}

// EnterPackage returns the command that changes to the directory of an unpacked
// Spark package: `cd <base>*`. The base name is escaped, so the shell expands
// only the star.
func EnterPackage(uri string) string {
	return "cd " + ShellEscape(PackageBaseName(uri)) + "*"
}
