package launch

import (
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file gets a submission's jars, files and archives to the driver. An entry of these lists is either fetched into
// the sandbox by the agent, and then passed to spark-submit as a local path, or left to Spark with its URI; isFetched
// decides which. Much of the code works around Mesos' fetcher, which unpacks whatever looks like an archive, in no
// particular order, and over any existing file. pyfiles.go and uploads.go handle Python files and uploaded files.
// checkFiles and fileWarnings check the same lists on behalf of Describe.

// fileLists are the properties that list a submission's files besides its application. As on YARN and
// Kubernetes, the driver finds files and unpacked archives in its working directory, and jars on its class
// path. Its spark-submit passes all of them on to the executors.
var fileLists = []string{sparkconf.Jars.Name, sparkconf.Files.Name, sparkconf.Archives.Name}

var (
	shippedLists = slices.Concat([]string{sparkconf.PyFiles.Name}, fileLists) // Spark passes these on to the executors
	checkedLists = slices.Concat([]string{sparkconf.URIs.Name}, shippedLists) // Describe checks their entries
)

// archiveDirectory is the directory in the sandbox that holds the archive files, because their own names are taken by
// the directories that they are unpacked into.
const archiveDirectory = ".spark-archives/"

// listedFile is an entry of one of the fileLists.
type listedFile struct {
	uri  string
	name string // the file's name in the driver's working directory
}

// splitList splits the list in the property key into the entries that the agent fetches and those that Spark fetches
// itself. Entries that need no fetching are in neither.
//
// A shell command gets neither the driver defaults, which are meant for Spark, nor jars that were not uploaded for it.
// If spark.mesos.uris gives it the same file under the same name, that entry wins.
func (b *builder) splitList(key string) (fetched []listedFile, others []string) {
	conf := b.submitted
	if _, set := conf.Lookup(key); !set && b.desc.Command == "" {
		conf = sparkconf.View(b.conf.DriverDefaults)
	}
	var provided map[string]bool
	if b.desc.Command != "" {
		provided = b.explicitURIs()
	}
	for uri := range conf.Items(key) {
		uploaded, isJar := uploadref.Is(uri), key == sparkconf.Jars.Name
		renamed := strings.Contains(uri, "#")
		switch {
		case b.desc.IgnoreFiles && !uploaded: // see Description.IgnoreFiles
		case len(provided) > 0 && !uploaded && !renamed && provided[canonicalURI(uri)]: // spark.mesos.uris wins
		case isJar && sameFile(uri, b.desc.AppResource): // spark-submit lists the application among the jars
		case isJar && b.desc.Command != "" && !uploaded: // a shell command gets only uploaded jars
		case isRelative(uri): // Describe has warned about it
		case isFetched(key, uri):
			fetched = append(fetched, newListedFile(key, uri))
		default:
			others = append(others, uri)
		}
	}
	if key == sparkconf.Files.Name {
		fetched = append(fetched, b.uploadedURIs()...)
	}
	return fetched, others
}

// newListedFile parses an entry of the list in the property key. Except for jars, the text after a # is the name that
// the file gets.
func newListedFile(key, entry string) listedFile {
	uri, alias, _ := strings.Cut(entry, "#")
	switch {
	case key == sparkconf.Jars.Name:
		uri = entry
	case alias != "":
		return listedFile{uri, netutil.DecodePercent(alias)}
	}
	return listedFile{uri, mesosutil.URIFileName(uri)}
}

// isFetched reports whether the agent, rather than Spark, fetches an entry of a list. Spark handles files in
// stores that Mesos may not support, files that are on every agent (local:), and jar patterns. It also
// downloads jars from the web, unless the URL is signed: such a URL may be secret, and may expire before the
// last executor starts.
func isFetched(key, uri string) bool {
	if uploadref.Is(uri) {
		return true
	}
	scheme, _, found := strings.Cut(uri, ":")
	if key == sparkconf.Jars.Name && strings.Contains(uri, "*") {
		return false
	}
	switch strings.ToLower(scheme) {
	case "file":
		return true
	case "http", "https", "ftp":
		return key != sparkconf.Jars.Name || strings.Contains(uri, "?")
	}
	return !found || strings.Contains(scheme, "/") // a path without a scheme
}

// isRelative reports whether uri is a relative path, which refers to the client's working directory.
func isRelative(uri string) bool { return !strings.Contains(uri, ":") && !path.IsAbs(uri) }

// sameFile reports whether two URIs refer to the same file, as seen from an agent.
func sameFile(a, b string) bool { return a == b || canonicalURI(a) == canonicalURI(b) }

// canonicalURI normalizes a URI, so that all URIs of the same file on an agent compare equal. For example, file:///a
// and /a both become /a.
func canonicalURI(uri string) string {
	entries := mesosutil.FetchURIs([]string{uri}, false)
	if len(entries) == 0 {
		return ""
	}
	text := strings.TrimPrefix(entries[0].Value, "file:")
	if strings.HasPrefix(text, "/") {
		text = "/" + strings.TrimLeft(text, "/")
	}
	return text
}

// listedURIs returns the fetcher's entries for the fileLists. cache enables the fetcher's cache. Mesos must not unpack
// files and archives: Spark passes them on as they are, and unpackArchives unpacks the archives into their own
// directories.
func (b *builder) listedURIs(cache bool) (uris []mesos.CommandInfo_URI) {
	for _, key := range fileLists {
		fetched, _ := b.splitList(key)
		for i, file := range fetched {
			entry := mesosutil.FetchURIs([]string{file.uri}, cache)[0]
			if key != sparkconf.Jars.Name {
				entry.Extract = new(false)
			}
			if key == sparkconf.Files.Name && b.desc.Command != "" {
				entry.Executable = new(true) // it may be the script to run
			}
			if key == sparkconf.Archives.Name {
				entry.OutputFile = new(archiveFile(i, file))
			} else if file.name != path.Base(entry.Value) {
				entry.OutputFile = &file.name
			}
			uris = append(uris, entry)
		}
	}
	return uris
}

// openedBySpark returns the fetched Python files and jars, which Spark opens itself.
func (b *builder) openedBySpark() []string {
	uris := b.fetchedPyFiles()
	jars, _ := b.splitList(sparkconf.Jars.Name)
	for _, jar := range jars {
		uris = append(uris, jar.uri)
	}
	return uris
}

// keepArchiveCopies makes the agent copy the archives that Spark opens itself. Mesos' fetcher normally copies and
// unpacks an archive, but only unpacks one that comes from its cache. An archive that is needed in both forms
// therefore bypasses the cache.
func (b *builder) keepArchiveCopies(uris []mesos.CommandInfo_URI) []mesos.CommandInfo_URI {
	if !slices.ContainsFunc(uris, func(u mesos.CommandInfo_URI) bool { return u.GetCache() }) {
		return uris
	}
	opened, unpacked := canonicalURIs(append(b.openedBySpark(), b.desc.AppResource)), b.explicitURIs()
	for i, entry := range uris {
		switch {
		case !entry.GetCache() || !spark.UnpackedByMesos(entry.Value) || !opened[canonicalURI(entry.Value)]:
		case unpacked[canonicalURI(entry.Value)]: // needed in both forms
			uris[i].Cache = new(false)
		default:
			uris[i].Extract = new(false)
		}
	}
	return uris
}

// explicitURIs returns the set of the canonical URIs in the dispatcher's and the submission's spark.mesos.uris. Users
// rely on Mesos to unpack the archives among them.
func (b *builder) explicitURIs() map[string]bool {
	return canonicalURIs(slices.Concat(b.conf.URIs, sparkconf.URIs.Get(b.submitted)))
}

// isArchive reports whether Mesos' fetcher would unpack the file at uri.
func isArchive(uri string) bool { return spark.UnpackedByMesos(mesosutil.URIFileName(uri)) }

// canonicalURIs returns the set of the canonical forms of these URIs, as Mesos gets them.
func canonicalURIs(uris []string) map[string]bool {
	set := make(map[string]bool, len(uris))
	for _, uri := range uris {
		set[canonicalURI(fetcherURI(uri))] = true
	}
	return set
}

// applicationCopy is where the agent puts an application that an unpacked archive could overwrite.
const applicationCopy = ".spark-application"

// mayOverwriteApplication reports whether Mesos could overwrite the application's file by unpacking one of the jars or
// Python files. The agent then fetches the application as applicationCopy. Fetching it last would not help, because
// Mesos doesn't preserve the order.
func (b *builder) mayOverwriteApplication() bool {
	if fetcherURI(b.desc.AppResource) == "" || b.isAppInContainer() || isArchive(b.desc.AppResource) {
		return false
	}
	jars, _ := b.splitList(sparkconf.Jars.Name)
	return slices.ContainsFunc(jars, func(jar listedFile) bool { return isArchive(jar.uri) }) ||
		slices.ContainsFunc(b.fetchedPyFiles(), func(uri string) bool { return isArchive(uri) && b.explicitURIs()[canonicalURI(uri)] })
}

// restoreApplication returns the command that copies applicationCopy to the application's own name, or "" unless
// mayOverwriteApplication. A failure stops the launch.
func (b *builder) restoreApplication(f sparkForm) string {
	if !b.mayOverwriteApplication() {
		return ""
	}
	file := f.sandbox + "/" + mesosutil.ShellWord(mesosutil.URIFileName(b.desc.AppResource))
	return "rm -f " + file + " && cp " + f.file(applicationCopy) + " " + file + " || exit; "
}

// archiveFile returns the path in the sandbox of the fetched archive with index i. The file is named after its index
// rather than its own name, because Spark parses the path as a URI.
func archiveFile(i int, file listedFile) string {
	return archiveDirectory + strconv.Itoa(i) + archiveSuffix(mesosutil.URIFileName(file.uri))
}

// archiveSuffix returns the suffix of name if it is that of a supported entry of spark.archives, and otherwise "".
func archiveSuffix(name string) string {
	for _, suffix := range []string{".tar.gz", ".tgz", ".tar", ".zip", ".jar"} {
		if strings.HasSuffix(strings.ToLower(name), suffix) {
			return suffix
		}
	}
	return ""
}

// listOptions returns the options of spark-submit for the fileLists, as shell words. first are jars that precede those
// of the submission.
func (b *builder) listOptions(f sparkForm, first []string) []string {
	var words []string
	for i, option := range []string{"--jars", "--files", "--archives"} { // in the order of fileLists
		var list []string
		if fileLists[i] == sparkconf.Jars.Name {
			list = first
		}
		fetched, others := b.splitList(fileLists[i])
		for n, file := range fetched {
			if fileLists[i] == sparkconf.Archives.Name {
				// spark-submit unescapes the name, and the SparkContext then parses the result as a URI again.
				list = append(list, f.sandbox+"/"+archiveFile(n, file)+"#"+url.PathEscape(url.PathEscape(file.name)))
			} else {
				list = append(list, f.file(file.name))
			}
		}
		for _, uri := range others {
			list = append(list, mesosutil.ShellWord(uri))
		}
		if len(list) > 0 {
			words = append(words, option, strings.Join(list, ","))
		}
	}
	return words
}

// unpackArchives returns the command that unpacks each fetched entry of spark.archives into a directory with its name.
// A failure stops the launch.
func (b *builder) unpackArchives(f sparkForm) string {
	var command strings.Builder
	archives, _ := b.splitList(sparkconf.Archives.Name)
	for i, file := range archives {
		from, to := f.sandbox+"/"+archiveFile(i, file), f.sandbox+"/"+mesosutil.ShellWord(file.name)
		command.WriteString("mkdir -p " + to + " && ")
		switch path.Ext(from) {
		case ".zip", ".jar":
			command.WriteString("{ unzip -qo " + from + " -d " + to + " || python3 -m zipfile -e " + from + " " + to + "; }")
		default:
			command.WriteString("tar -xf " + from + " -C " + to)
		}
		command.WriteString(" || exit; ")
	}
	return command.String()
}

// unpackForCommand returns the command that unpacks the files of a driver that is a shell command, or "" for a Spark
// application. In an image, the command starts in the image's working directory, so it must name the sandbox.
func (b *builder) unpackForCommand() string {
	if b.desc.Command == "" {
		return ""
	}
	inImage := sparkconf.DockerImage.Get(b.submitted) != ""
	f := sparkForm{sandbox: "."}
	if inImage {
		f.sandbox = `"$MESOS_SANDBOX"`
	}
	command := b.unpackArchives(f) + b.unpackPyFiles(f) + b.prepareUploads(f)
	if command == "" || !inImage {
		return command
	}
	return spark.WritableSandbox(b.submitted.Text(mesosutil.ContainerizerKey, "")) + command
}

// runInSandbox returns f with a change to the sandbox, if the driver has files or archives there that it expects in its
// working directory. Otherwise, a driver runs in its Spark package's directory or its image's working directory.
func (b *builder) runInSandbox(f sparkForm) sparkForm {
	files, _ := b.splitList(sparkconf.Files.Name)
	archives, _ := b.splitList(sparkconf.Archives.Name)
	if f.sandbox == "." || len(files)+len(archives) == 0 {
		return f
	}
	f.setup = strings.TrimSuffix(f.setup, "; ")
	if f.setup != "" {
		f.setup += " && "
	}
	f.setup += `cd "` + f.sandbox + `" || exit; `
	if f.home == "." { // Spark is in the directory that the command has just left
		f.executable, f.home = `"$OLDPWD"/bin/spark-submit`, "$OLDPWD"
	}
	f.sandbox = "."
	return f
}

// fetcherURI returns uri in the form in which Mesos' fetcher gets it, or "" if there is nothing to fetch.
func fetcherURI(uri string) string {
	for _, entry := range mesosutil.FetchURIs([]string{uri}, false) {
		return entry.Value
	}
	return ""
}

// checkFiles refuses a submission with a file that the agent could not fetch, or the driver would not find.
func (d *Description) checkFiles(conf sparkconf.Conf) error {
	for _, key := range checkedLists {
		for uri := range conf.Items(key) {
			if err := checkFile(key, uri); err != nil {
				return err
			}
		}
	}
	if d.Command != "" || d.isSparksServer() {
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
		for uri := range conf.Items(key) {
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
