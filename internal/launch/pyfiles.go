package launch

import (
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file handles spark.submit.pyFiles. The agent fetches each Python file into the sandbox, and --py-files names the
// local copies. Archives among them are also unpacked there, but by the task's command instead of Mesos' fetcher.

// isInImage reports whether a Python file is part of the driver's image, and so needs no fetching.
func (b *builder) isInImage(uri string) bool {
	return b.isInContainer(uri) && sparkconf.DockerImage.Get(b.submitted) != ""
}

// fetchedPyFiles returns the URIs of the Python files that the agent fetches.
func (b *builder) fetchedPyFiles() []string {
	return slices.DeleteFunc(sparkconf.PyFiles.Get(b.submitted), b.isInImage)
}

// pyArchives returns the Python files that the task's command unpacks: the archives that are not also in
// spark.mesos.uris. Mesos would let their contents overwrite other files, in an order that differs between attempts,
// and fails at a name that is not ASCII.
func (b *builder) pyArchives() []string {
	archives := slices.DeleteFunc(b.fetchedPyFiles(), func(uri string) bool { return !isArchive(uri) })
	if len(archives) == 0 {
		return nil
	}
	requested := b.explicitURIs()
	return slices.DeleteFunc(archives, func(uri string) bool { return requested[canonicalURI(uri)] })
}

// keepPyArchivesPacked modifies uris so that Mesos does not unpack the pyArchives.
func (b *builder) keepPyArchivesPacked(uris []mesos.CommandInfo_URI) {
	archives := canonicalURIs(b.pyArchives())
	for i := range uris {
		if len(archives) > 0 && archives[canonicalURI(uris[i].Value)] {
			uris[i].Extract = new(false)
		}
	}
}

// unzipInPython is a Python program that stands in for "unzip -n" on agents and in images without unzip. Its arguments
// are the archive and the directory. It keeps each entry's permissions (511 is 0o777), and adds 0o755 (493) for a
// directory and 0o644 (420) for a file.
const unzipInPython = `import os,sys,zipfile;z=zipfile.ZipFile(sys.argv[1]);d=sys.argv[2];` +
	`[os.chmod(z.extract(i,d),i.external_attr>>16&511|(493 if i.filename[-1]=="/" else 420))` +
	` for i in z.infolist() if not os.path.lexists(d+"/"+i.filename)]`

// unpackPyFiles returns the command that unpacks the pyArchives into the sandbox, without overwriting anything. Python reads the
// archives themselves, so a failure does not stop the launch.
func (b *builder) unpackPyFiles(f sparkForm) string {
	var zips, tars string
	for _, uri := range b.pyArchives() {
		name := mesosutil.URIFileName(uri)
		if strings.HasSuffix(name, ".zip") {
			zips += " " + mesosutil.ShellWord(name)
		} else {
			tars += " " + mesosutil.ShellWord(name)
		}
	}
	if zips == "" && tars == "" {
		return ""
	}
	// shellLoop returns a shell loop that runs command for each of the names.
	shellLoop := func(names, command string) string {
		if names == "" {
			return ""
		}
		return "for ha_dispatcher_file in" + names + "; do " + command + "; done; "
	}
	file := f.sandbox + `/"$ha_dispatcher_file"`
	python := " -I -c " + mesosutil.ShellWord(unzipInPython) + " " + file + " " + f.sandbox
	return shellLoop(zips, "{ LC_ALL=C.UTF-8 unzip -qn "+file+" -d "+f.sandbox+" || python3"+python+"; } </dev/null >/dev/null 2>&1"+
		` || echo "Not all of $ha_dispatcher_file could be unpacked into the sandbox" >&2`) +
		shellLoop(tars, "tar -xkf "+file+" -C "+f.sandbox+" 2>/dev/null") // tar fails if it keeps an existing file
}

// pyFiles returns the value of --py-files as a shell word, or "" if there are no Python files.
func (b *builder) pyFiles(f sparkForm) string {
	var words []string
	for _, uri := range sparkconf.PyFiles.Get(b.submitted) {
		if b.isInImage(uri) {
			words = append(words, mesosutil.ShellWord(uri))
		} else {
			words = append(words, f.file(mesosutil.URIFileName(uri)))
		}
	}
	return strings.Join(words, ",")
}

// pyFileWarnings warns about Python files that the driver cannot import by the expected name.
func pyFileWarnings(conf sparkconf.Conf) (out []Warning) {
	byName := make(map[string]string)
	for _, uri := range sparkconf.PyFiles.Get(conf) {
		if strings.Contains(uri, "#") {
			out = append(out, Warning{sparkconf.PyFiles.Name,
				"# does not rename a Python file such as " + uri + "; rename the file itself"})
		}
		name := mesosutil.URIFileName(uri)
		if other, seen := byName[name]; seen && !sameFile(uri, other) {
			out = append(out, Warning{sparkconf.PyFiles.Name,
				other + " and " + uri + " have the same name, so one hides the other; rename one"})
		}
		byName[name] = uri
	}
	return out
}
