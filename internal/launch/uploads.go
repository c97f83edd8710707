package launch

import (
	"cmp"
	"path"
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// A submission refers to a file that was uploaded to the nodes by its hash and name (see package uploadref). Such
// references pass through the rest of this package like any other URI, and resolveUploads replaces them at the end with
// URLs of one node. If there are many files, most come in a single archive, the bundle, because a URL for each would
// make the task too large.

// splitUploads returns the submission's uploaded files that come in the bundle, and those that have their own URLs.
func (b *builder) splitUploads() (bundled, single fetch.Files) {
	return fetch.FromConf(b.submitted).Split()
}

// resolveUploads replaces the references to uploaded files in uris with the URLs at which this attempt can fetch them,
// and adds the bundle if there is one. A file that is listed twice is fetched once. It overwrites uris.
func (b *builder) resolveUploads(uris []mesos.CommandInfo_URI) []mesos.CommandInfo_URI {
	source := fetch.Source{Server: b.placement.FileServer, Token: b.placement.FileToken}
	bundled, _ := b.splitUploads()
	inBundle := make(map[string]bool, len(bundled))
	for _, f := range bundled {
		inBundle[f.Name] = true
	}
	out, seen := uris[:0], make(map[string]bool)
	for _, entry := range uris {
		if rest, uploaded := strings.CutPrefix(entry.Value, uploadref.Prefix); uploaded {
			sum, name, _ := strings.Cut(rest, "/")
			name = cmp.Or(entry.GetOutputFile(), name)
			packed := spark.UnpackedByMesos(name) || path.Ext(name) == ".gz"
			// A bundled file needs its own URL only if Mesos has to unpack it.
			if seen[name] || (inBundle[name] && (!packed || !entry.GetExtract())) {
				continue
			}
			seen[name] = true
			resolved := source.URI(fetch.File{Name: name, SHA256: sum})
			resolved.Extract = entry.Extract
			if packed { // Mesos doesn't unpack what it makes executable
				resolved.Executable = entry.Executable
			}
			entry = resolved
		}
		out = append(out, entry)
	}
	if len(bundled) > 0 {
		out = append(out, source.Bundle())
	}
	return out
}

// prepareUploads returns the command that puts the uploaded --files on the class path, and deletes the bundle.
func (b *builder) prepareUploads(f sparkForm) string {
	bundled, single := b.splitUploads()
	if b.desc.Command != "" { // a shell command has no class path
		single = nil
		for i := range bundled {
			bundled[i].Resource = false
		}
	}
	sandbox := f.sandbox
	// The class path needs an absolute path. If there are files for it, runInSandbox has changed to the sandbox.
	if sandbox == "." {
		sandbox = `"$PWD"`
	}
	return fetch.Prepare(sandbox, bundled, single)
}

// uploadedURIs returns the uploaded files in spark.mesos.uris. Only the driver's agent can fetch them, so Spark
// passes them on to the executors with its own files.
func (b *builder) uploadedURIs() (files []listedFile) {
	for _, uri := range sparkconf.URIs.Get(b.submitted) {
		if uploadref.Is(uri) {
			files = append(files, listedFile{uri, mesosutil.URIFileName(uri)})
		}
	}
	return files
}

// withoutUploadedURIs returns d without the uploaded files in spark.mesos.uris (see uploadedURIs), so that the agents
// of executors don't try to fetch them. It does not modify d.
func (d *Description) withoutUploadedURIs() *Description {
	at := slices.IndexFunc(d.Properties, func(p KV) bool {
		return p.Key == sparkconf.URIs.Name && strings.Contains(p.Value, uploadref.Prefix)
	})
	if at < 0 {
		return d
	}
	next := *d
	next.Properties = slices.Clone(d.Properties)
	next.Properties[at].Value = strings.Join(slices.DeleteFunc(sparkconf.URIs.Get(d.Conf()), uploadref.Is), ",")
	return &next
}

// checkUploads refuses malformed references, and uploaded files that would overwrite something in the sandbox.
func (d *Description) checkUploads(conf sparkconf.Conf) error {
	if uri := sparkconf.ExecutorURI.Get(conf); uploadref.Is(uri) {
		return &InvalidError{Key: sparkconf.ExecutorURI.Name, Value: uri,
			Reason: "executors cannot fetch an uploaded Spark package; serve it over HTTP or from HDFS"}
	}
	sums := make(map[string]string) // the SHA-256 of each file, by its name in the sandbox
	check := func(key, entry string) error {
		if !uploadref.Is(entry) {
			return nil
		}
		r, err := uploadref.Parse(entry)
		if err != nil {
			return &InvalidError{Key: key, Reason: err.Error()}
		}
		name := r.Name
		if slices.Contains(fileLists, key) {
			name = newListedFile(key, entry).name
		}
		if key == sparkconf.Files.Name && d.Command == "" && strings.ContainsAny(name, ":[]") {
			return &InvalidError{Key: key, Value: entry,
				Reason: "Spark cannot open a file with a colon or brackets in its name; rename it, or write FILE#NEW-NAME"}
		}
		if other, taken := sums[name]; (taken && other != r.SHA256) || name == "stdout" || name == "stderr" {
			return &InvalidError{Key: key, Value: entry,
				Reason: "the driver's directory already has a file named " + name + "; rename this one"}
		}
		sums[name] = r.SHA256
		return nil
	}
	err := check("appResource", d.AppResource)
	for _, key := range checkedLists {
		for entry := range conf.Items(key) {
			err = cmp.Or(err, check(key, entry))
		}
	}
	return err
}
