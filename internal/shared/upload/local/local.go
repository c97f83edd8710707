// Package local finds the files that a submission names on the submitter's machine, and prepares them for an upload.
package local

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// lists are the properties whose local files are uploaded.
var lists = []string{sparkconf.Jars.Name, sparkconf.PyFiles.Name, sparkconf.Archives.Name, sparkconf.Files.Name}

// application stands in for the name of a list, for the application itself.
const application = "application"

var scheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:`)

// Set collects the files of one submission. Close it after use.
type Set struct {
	Dir string // relative paths start here; empty means the working directory
	// Accept is called before a file is hashed, and can refuse it. It may be nil.
	Accept func(*File) error
	Files  []*File

	named map[string]*File // by the name in the driver's directory
}

// Close releases the files, including the archives of directories.
func (s *Set) Close() {
	for _, f := range s.Files {
		_ = f.data.Close() // nothing in it is needed any longer
	}
}

// Rewrite adds a submission's local files to the set, and returns the submission with references in their place.
func (s *Set) Rewrite(ctx context.Context, resource string, properties map[string]string) (string, map[string]string, error) {
	s.named = map[string]*File{}
	if path, _ := s.split(application, resource); path != "" {
		var err error
		if _, resource, err = s.add(ctx, application, s.resolve(path), ""); err != nil {
			return "", nil, err
		}
	}
	entries, changed := map[string][]string{}, map[string]bool{}
	for _, list := range lists {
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
		if properties[list] = strings.Join(entries[list], ","); properties[list] == "" {
			delete(properties, list)
		}
	}
	return resource, properties, nil
}

func (s *Set) resolve(path string) string {
	if s.Dir == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(s.Dir, path)
}

// expand returns the files that match a pattern, the jars in a directory of jars, or else the path itself.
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

// add adds a file or a directory, and returns its reference and the list in which that belongs.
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
		if exists(filepath.Join(path, "__init__.py")) {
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
		err = f.identify(ctx, s.Accept)
	}
	if err != nil {
		return "", "", fmt.Errorf("cannot upload %s: %w", path, err)
	}
	seen := cmp.Or(alias, name)
	if other := s.named[seen]; other != nil && other.SHA256 != f.SHA256 {
		return "", "", fmt.Errorf("%s and %s would both be %s in the driver's directory; rename one of them", other.Path, path, seen)
	}
	s.named[seen] = f
	return list, uploadref.Ref{SHA256: f.SHA256, Name: name, Alias: alias}.String(), nil
}

// split returns the path and the name after # of an entry of a list. The path is empty unless the entry is a path
// or a file: URI. In the name of an existing file, # and : have no special meaning.
func (s *Set) split(list, entry string) (path, alias string) {
	isFile := func() bool { return !strings.Contains(entry, ":/") && exists(s.resolve(entry)) }
	if !isFile() && (list == sparkconf.Files.Name || list == sparkconf.Archives.Name) {
		entry, alias, _ = strings.Cut(entry, "#")
	}
	if isFile() {
		return entry, alias
	}
	switch prefix := scheme.FindString(entry); strings.ToLower(prefix) {
	case "":
		return entry, alias
	case "file:":
		path = entry[len(prefix):]
		if rest, found := strings.CutPrefix(path, "//localhost/"); found {
			path = "/" + rest
		}
		if plain, err := url.PathUnescape(path); err == nil {
			path = plain
		}
		return filepath.Clean(path), alias
	}
	return "", ""
}

// ExistingPaths returns the paths in a submission that exist on this machine.
func ExistingPaths(resource string, properties map[string]string) (paths []string) {
	look := func(list, entry string) {
		if path, _ := new(Set).split(list, entry); exists(path) && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	look(application, resource)
	for _, list := range lists {
		for _, entry := range sparkconf.View(properties).List(list) {
			look(list, entry)
		}
	}
	return paths
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

var errNotAFile = errors.New("it is neither a regular file nor a directory")

// File is a file to upload, or the archive of a directory. It stays open, so a build may replace it meanwhile.
type File struct {
	Path   string
	SHA256 string
	Size   int64

	data     *os.File
	modified time.Time
}

// Reader returns the contents from the start.
func (f *File) Reader() io.Reader { return io.NewSectionReader(f.data, 0, f.Size) }

// Changed reports whether the file has been written to since it was opened.
func (f *File) Changed() bool {
	info, err := f.data.Stat()
	return err == nil && (info.Size() != f.Size || !info.ModTime().Equal(f.modified))
}

// identify sets the size and, unless accept refuses the file, the hash.
func (f *File) identify(ctx context.Context, accept func(*File) error) error {
	info, err := f.data.Stat()
	if err != nil {
		return err
	}
	f.Size, f.modified = info.Size(), info.ModTime()
	if accept != nil {
		if err := accept(f); err != nil {
			return err
		}
	}
	hash := sha256.New()
	err = copyUntil(ctx, hash, f.Reader())
	f.SHA256 = hex.EncodeToString(hash.Sum(nil))
	return err
}

// copyUntil is like io.Copy, but stops when ctx ends.
func copyUntil(ctx context.Context, w io.Writer, r io.Reader) error {
	for ctx.Err() == nil {
		if _, err := io.CopyN(w, r, 4<<20); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}
