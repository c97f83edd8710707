// Package fetch describes how an agent gets a job's uploaded files into the sandbox of its driver or of an executor.
//
// Mesos' fetcher downloads them from a node. Each file needs a URL in the task, whose size is limited. So if there are
// many files, they come as one tar archive, the bundle, which the node assembles on demand.
package fetch

import (
	"archive/tar"
	"cmp"
	"io"
	"iter"
	"net/url"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

const (
	// BundleID stands for the bundle where a URL otherwise has the hash of a file.
	BundleID = "bundle"

	// maxExecutorBytes limits the total size of the files that an executor fetches from the nodes. Many executors fetch
	// at once, and Mesos gives them only a minute. They get the other files from their driver, after they have started.
	maxExecutorBytes = 64 << 20

	// maxURLs is the maximum number of files that are fetched without a bundle.
	maxURLs = 32
	// bundleName is the name under which the bundle is fetched into the sandbox.
	bundleName = ".spark-uploads.tar"

	// bundledLinks is a directory in the bundle with a link to each of its resources. Tasks read the names in it, and
	// delete it.
	bundledLinks = ".spark-bundled-resources"
)

// File is an uploaded file in a sandbox.
type File struct {
	Name, SHA256 string
	Resource     bool // the JVM finds it on its class path
}

// Files is what one task fetches.
type Files []File

// Lists iterates over the parts of a submission that may refer to uploaded files: the application resource, and then
// the properties that list files. It yields the key and the comma-separated value of each. property looks up a
// property.
func Lists(appResource string, property func(key string) string) iter.Seq2[string, string] {
	keys := []string{sparkconf.Jars.Name, sparkconf.Files.Name, sparkconf.PyFiles.Name, sparkconf.Archives.Name, sparkconf.URIs.Name}
	return func(yield func(key, list string) bool) {
		if !yield("appResource", appResource) {
			return
		}
		for _, key := range keys {
			if !yield(key, property(key)) {
				return
			}
		}
	}
}

// References returns all references to uploaded files in a submission. It skips the whole of a list that has a
// malformed reference.
func References(appResource string, properties map[string]string) (all []uploadref.Ref) {
	for _, list := range Lists(appResource, func(key string) string { return properties[key] }) {
		refs, _ := uploadref.ParseLists(list)
		all = append(all, refs...)
	}
	return all
}

// FromConf returns the uploaded files in --files, spark.mesos.uris, --jars and --py-files. Those in the first two are
// resources. It skips malformed references, and keeps only the first file of each name.
func FromConf(conf sparkconf.Conf) (files Files) {
	seen := make(map[string]bool)
	for _, key := range []string{sparkconf.Files.Name, sparkconf.URIs.Name, sparkconf.Jars.Name, sparkconf.PyFiles.Name} {
		for _, entry := range conf.List(key) {
			if !uploadref.Is(entry) {
				continue
			}
			r, err := uploadref.Parse(entry)
			if err != nil {
				continue
			}
			if key == sparkconf.Files.Name {
				r.Name = r.NameOrAlias()
			}
			if !seen[r.Name] {
				seen[r.Name] = true
				isResource := key == sparkconf.Files.Name || key == sparkconf.URIs.Name
				files = append(files, File{Name: r.Name, SHA256: r.SHA256, Resource: isResource})
			}
		}
	}
	return files
}

// ForExecutors returns the files that an executor needs before its JVM starts, which are the resources, smallest first.
// If they exceed maxExecutorBytes together, it leaves out the largest. size returns the size of a file in bytes.
func (files Files) ForExecutors(size func(sha256 string) int64) Files {
	resources := slices.DeleteFunc(slices.Clone(files), func(f File) bool { return !f.Resource })
	sizes := make(map[string]int64, len(resources))
	for _, f := range resources {
		sizes[f.SHA256] = size(f.SHA256)
	}
	slices.SortStableFunc(resources, func(a, b File) int { return cmp.Compare(sizes[a.SHA256], sizes[b.SHA256]) })
	var total int64
	for i, f := range resources {
		total += sizes[f.SHA256]
		if total > maxExecutorBytes {
			return resources[:i]
		}
	}
	return resources
}

// Split divides files into those in the bundle and those that have their own URLs. There is a bundle only for more than
// maxURLs files. A file whose name is not ASCII always has its own URL, because Mesos' fetcher cannot unpack it.
func (files Files) Split() (bundled, single Files) {
	if len(files) <= maxURLs {
		return nil, files
	}
	for _, f := range files {
		if strings.ContainsFunc(f.Name, func(r rune) bool { return r > '~' }) {
			single = append(single, f)
		} else {
			bundled = append(bundled, f)
		}
	}
	return bundled, single
}

// Source is a node that serves a task's files, and the token that entitles the task to them.
type Source struct{ Server, Token string }

// URI returns the entry for a task's list of URIs that fetches f without unpacking it.
func (s Source) URI(f File) mesos.CommandInfo_URI {
	return mesos.CommandInfo_URI{
		// The name is for whoever reads the fetcher's error.
		Value:      s.Server + "/v1/files/" + f.SHA256 + "/fetch?" + url.Values{"name": {f.Name}, "token": {s.Token}}.Encode(),
		OutputFile: &f.Name,
		Cache:      new(false), // the cache's key is the URL, which no other task uses
		Executable: new(true),  // uploads have no mode, and may be scripts
	}
}

// IsUpload reports whether uri has the form that Source.URI and Source.Bundle produce.
func IsUpload(uri mesos.CommandInfo_URI) bool {
	return strings.Contains(uri.Value, "/v1/files/") && strings.Contains(uri.Value, "/fetch?name=")
}

// Bundle returns the entry that fetches and unpacks the bundle.
func (s Source) Bundle() mesos.CommandInfo_URI {
	entry := s.URI(File{Name: bundleName, SHA256: BundleID})
	entry.Executable = nil // Mesos doesn't unpack what it makes executable
	return entry
}

// WriteBundle writes the bundle of files to w. open returns the contents and the size of one file.
func WriteBundle(w io.Writer, files Files, open func(sha256 string) (io.ReadCloser, int64, error)) error {
	archive, now := tar.NewWriter(w), time.Now()
	for _, f := range files {
		if err := addFile(archive, f, now, open); err != nil {
			return err
		}
		if !f.Resource {
			continue
		}
		link := &tar.Header{
			Typeflag: tar.TypeSymlink, Name: bundledLinks + "/" + f.Name, Linkname: "../" + f.Name, Mode: 0o777, ModTime: now,
		}
		if err := archive.WriteHeader(link); err != nil {
			return err
		}
	}
	return archive.Close()
}

// addFile writes f to archive. Like a file with its own URL, it is executable.
func addFile(archive *tar.Writer, f File, now time.Time, open func(string) (io.ReadCloser, int64, error)) error {
	r, size, err := open(f.SHA256)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := archive.WriteHeader(&tar.Header{Name: f.Name, Size: size, Mode: 0o755, ModTime: now}); err != nil {
		return err
	}
	_, err = io.Copy(archive, r)
	return err
}
