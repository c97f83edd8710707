package launch

import (
	"path"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file checks the files that a submission lists, on behalf of Describe.

// checkFiles refuses a submission with a file that the agent could not fetch, or the driver would not find.
func (d *Description) checkFiles(conf sparkconf.Conf) error {
	for _, key := range checkedLists {
		for _, uri := range conf.List(key) {
			if err := checkFile(key, uri); err != nil {
				return err
			}
		}
	}
	if d.Command != "" {
		return nil
	}
	return checkFile("appResource", d.AppResource)
}

// checkFile checks one entry of the property or field key.
func checkFile(key, entry string) error {
	reject := func(reason string) error { return &InvalidError{Key: key, Value: entry, Reason: reason} }
	uri, name := entry, mesosutil.URIFileName(entry)
	if slices.Contains(fileLists, key) {
		file := newListedFile(key, entry)
		uri, name = file.uri, file.name
	}
	switch {
	case strings.HasPrefix(uri, "spark:"):
		return reject("only the client has this file; put it where agents can fetch it")
	case name == "" || name == "." || name == "..":
		return reject("the URI does not end with a file name")
	case !uploadref.Is(uri) && strings.ContainsAny(uri, `'\%`) && strings.ContainsAny(fetcherURI(uri), `'\`):
		return reject(`Mesos cannot fetch a path that contains ' or \; rename the file`)
	case strings.Contains(name, "/"):
		return reject("the name after # must not have a slash")
	case key == sparkconf.Archives.Name && isFetched(key, uri) && archiveSuffix(mesosutil.URIFileName(uri)) == "":
		return reject("expected a .zip, .jar, .tar, .tar.gz or .tgz file")
	}
	return nil
}

// fileWarnings warns about listed files that the driver may not find where it expects them.
func (d *Description) fileWarnings(conf sparkconf.Conf) (out []Warning) {
	for _, key := range shippedLists {
		for _, uri := range conf.List(key) {
			local := strings.HasPrefix(uri, "file:") || path.IsAbs(uri)
			switch {
			case isRelative(uri) && key != sparkconf.PyFiles.Name:
				out = append(out, Warning{key,
					"agents cannot find " + uri + ", which is a relative path, so the driver runs without it; use a URI that they can fetch"})
			case local && !sameFile(uri, d.AppResource):
				out = append(out, Warning{key, "every agent must have " + uri + ", because spark-submit sends no files"})
			case isFetched(key, uri) || (key != sparkconf.Files.Name && key != sparkconf.Archives.Name):
				// The file is in the sandbox, or the driver does not expect it there.
			case d.Command != "":
				out = append(out, Warning{key,
					"the command runs without " + uri + "; if the agents can fetch it, list it in " + sparkconf.URIs.Name})
			default:
				out = append(out, Warning{key, "Spark itself gets " + uri + ", so the driver finds it only with SparkFiles.get"})
			}
		}
	}
	return out
}
