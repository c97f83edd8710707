package jobs

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file turns the files that DriverFlags names, the application and its dependencies, into locations from which
// agents can fetch them.

// fileLists lists spark-submit's options for a driver's additional files and dependencies. The function resolve turns
// one element of a list into the form that agents can fetch.
var fileLists = []struct {
	flag, property, usage string
	resolve               func(string) (string, error)
}{
	{"jars", sparkconf.Jars.Name, "jars for the class path, separated by commas", resolveResource},
	{"files", sparkconf.Files.Name, "files for the working directory", resolveNamedResource},
	{"archives", sparkconf.Archives.Name, "archives to unpack into the working directory", resolveNamedResource},
	{"py-files", sparkconf.PyFiles.Name, "Python modules and packages: .py, .zip or .egg files", resolveResource},
	{"packages", sparkconf.JarsPackages.Name, "Maven coordinates of additional jars",
		func(text string) (string, error) { return text, nil }},
}

// LocateApplication returns the URI or absolute path at which agents find the jar or .py file of an application. With
// --upload, it returns text unchanged.
func (f *DriverFlags) LocateApplication(text string) (string, error) {
	return f.locate(resolveResource, text)
}

// locate returns resolve(text), the place where agents find a file. With --upload, it returns text unchanged, because
// the upload later replaces local paths with references.
func (f *DriverFlags) locate(resolve func(string) (string, error), text string) (string, error) {
	if f.Upload {
		return text, nil
	}
	return resolve(text)
}

// resolveResource returns the URI or path that agents fetch for text. Like spark-submit, it makes a relative path
// absolute, and the file must then exist on this machine.
func resolveResource(text string) (string, error) {
	if filepath.IsAbs(text) || strings.Contains(text, ":") {
		return text, nil
	}
	if _, err := os.Stat(text); err != nil {
		return "", cli.UsageError("%s: no such file; use a URL or an absolute path on the agents, or --command for a shell command", text)
	}
	return filepath.Abs(text)
}

// resolveNamedResource is like resolveResource, but allows a #NAME suffix, which names the file in the driver's
// directory.
func resolveNamedResource(text string) (string, error) {
	file, name, hasName := strings.Cut(text, "#")
	file, err := resolveResource(file)
	if err != nil || !hasName {
		return file, err
	}
	return file + "#" + name, nil
}

// nameOfResource returns the file name of a resource, as a default name for its application. It drops the query and
// fragment of a URL, because the query may contain a secret signature.
func nameOfResource(resource string) string {
	if end := strings.IndexAny(resource, "?#"); end >= 0 {
		resource = resource[:end]
	}
	return path.Base(resource)
}
