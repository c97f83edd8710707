// Package local is the client's side of an upload. It finds the files on the submitter's machine that a submission
// names, packs directories into archives, hashes the files, and rewrites the submission to refer to them as
// upload://SHA256/NAME.
package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// listProperties are the properties whose local files are uploaded.
var listProperties = []string{sparkconf.Jars.Name, sparkconf.PyFiles.Name, sparkconf.Archives.Name, sparkconf.Files.Name}

// application is used in place of a property's name for the application resource, which is not in any list.
const application = "application"

// schemePattern matches the scheme of a URI, with its colon.
var schemePattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:`)

// Set collects the local files of one submission. Call Rewrite to fill it, and Close after the upload.
type Set struct {
	Dir string // relative paths start here; empty means the working directory
	// Accept is called before a file is hashed, and can refuse it. It may be nil.
	Accept func(*File) error
	Files  []*File // the files that Rewrite has opened

	byName map[string]*File // by the name in the driver's directory, to detect conflicts
}

// Close closes the files, which also deletes the archives of directories.
func (s *Set) Close() {
	for _, f := range s.Files {
		_ = f.data.Close() // nothing in it is needed any longer
	}
}

// Rewrite adds a submission's local files to the set. It returns the application resource and a copy of the properties,
// with references in place of the local paths. Remote entries stay as they are. A directory in spark.files moves to
// spark.archives.
func (s *Set) Rewrite(ctx context.Context, resource string, properties map[string]string) (string, map[string]string, error) {
	s.byName = map[string]*File{}
	if path, _ := s.split(application, resource); path != "" {
		var err error
		if _, resource, err = s.add(ctx, application, s.resolve(path), ""); err != nil {
			return "", nil, err
		}
	}
	entries, changed := map[string][]string{}, map[string]bool{}
	for _, list := range listProperties {
		for _, entry := range sparkconf.View(properties).List(list) {
			pattern, alias := s.split(list, entry)
			if pattern == "" {
				entries[list] = append(entries[list], entry)
				continue
			}
			for _, path := range expand(list, s.resolve(pattern)) {
				target, reference, err := s.add(ctx, list, path, alias)
				if err != nil {
					return "", nil, err
				}
				if !slices.Contains(entries[target], reference) {
					entries[target] = append(entries[target], reference)
				}
				changed[list], changed[target] = true, true
			}
		}
	}
	properties = maps.Clone(properties)
	for list := range changed {
		properties[list] = strings.Join(entries[list], ",")
		if properties[list] == "" {
			delete(properties, list)
		}
	}
	return resource, properties, nil
}

// resolve interprets path relative to s.Dir.
func (s *Set) resolve(path string) string {
	if s.Dir == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(s.Dir, path)
}

// expand returns the paths that an entry of a list stands for: the matches of a glob pattern, the jars in a directory
// that is listed in spark.jars, or else path itself.
func expand(list, path string) []string {
	var matches []string
	if !exists(path) {
		matches, _ = filepath.Glob(path) // a malformed pattern is reported as a missing file
	} else if list == sparkconf.Jars.Name {
		names, _ := fs.Glob(os.DirFS(path), "*.jar")
		for _, name := range names {
			matches = append(matches, filepath.Join(path, name))
		}
	}
	if len(matches) == 0 {
		return []string{path}
	}
	return matches
}

// add opens and hashes a file of the given list, or packs a directory in the format that Spark expects for that list.
// It returns the reference, and the list in which the reference belongs.
func (s *Set) add(ctx context.Context, list, path, alias string) (target, reference string, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", fmt.Errorf("cannot upload %s: %w; for a file on the agents, write local:/PATH", path, fs.ErrNotExist)
	}
	absolute, absErr := filepath.Abs(path)
	if err = errors.Join(err, absErr); err != nil {
		return "", "", fmt.Errorf("cannot upload %s: %w", path, err)
	}
	name, f := filepath.Base(absolute), &File{Path: path}
	switch {
	case info.Mode().IsRegular():
		f.data, err = os.Open(path)
	case !info.IsDir():
		err = errNotAFile
	case list == application:
		err = errors.New("the application is a directory; name its main file, and add the directory with --py-files or --jars")
	case list == sparkconf.Jars.Name:
		f.data, err = packZip(ctx, path, "")
		name += ".jar"
	case list == sparkconf.PyFiles.Name:
		top := ""
		if exists(filepath.Join(path, "__init__.py")) { // a package is imported by its name, so keep its directory
			top = name
		}
		f.data, err = packZip(ctx, path, top)
		name += ".zip"
	default: // Spark sends a directory to executors only as an archive
		f.data, err = packTar(ctx, path)
		list, alias, name = sparkconf.Archives.Name, cmp.Or(alias, url.PathEscape(name)), name+".tar.gz"
	}
	if err == nil {
		s.Files = append(s.Files, f)
		err = f.computeHash(ctx, s.Accept)
	}
	if err != nil {
		return "", "", fmt.Errorf("cannot upload %s: %w", path, err)
	}
	sandboxName := cmp.Or(alias, name)
	if other := s.byName[sandboxName]; other != nil && other.SHA256 != f.SHA256 {
		return "", "", fmt.Errorf("%s and %s would both be %s in the driver's directory; rename one of them", other.Path, path, sandboxName)
	}
	s.byName[sandboxName] = f
	return list, uploadref.Ref{SHA256: f.SHA256, Name: name, Alias: alias}.String(), nil
}

// split returns the local path in an entry of a list, and the alias that follows its #. The path is empty unless the
// entry is a path or a file: URI. In the name of an existing file, # and : have no special meaning.
func (s *Set) split(list, entry string) (path, alias string) {
	entryExists := func() bool { return !strings.Contains(entry, ":/") && exists(s.resolve(entry)) }
	if !entryExists() && (list == sparkconf.Files.Name || list == sparkconf.Archives.Name) {
		entry, alias, _ = strings.Cut(entry, "#")
	}
	if entryExists() {
		return entry, alias
	}
	switch prefix := schemePattern.FindString(entry); strings.ToLower(prefix) {
	case "":
		return entry, alias
	case "file:":
		path = entry[len(prefix):]
		if rest, found := strings.CutPrefix(path, "//localhost/"); found {
			path = "/" + rest
		}
		return filepath.Clean(netutil.DecodePercent(path)), alias
	}
	return "", ""
}

// ExistingPaths returns the paths in a submission that exist on this machine, without duplicates. It does not expand
// patterns.
func ExistingPaths(resource string, properties map[string]string) (paths []string) {
	collect := func(list, entry string) {
		if path, _ := new(Set).split(list, entry); exists(path) && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	collect(application, resource)
	for _, list := range listProperties {
		for _, entry := range sparkconf.View(properties).List(list) {
			collect(list, entry)
		}
	}
	return paths
}

// exists reports whether path can be examined with os.Stat, which follows symbolic links.
func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// errNotAFile is the error for a path that cannot be uploaded, such as a device or a socket.
var errNotAFile = errors.New("it is neither a regular file nor a directory")
