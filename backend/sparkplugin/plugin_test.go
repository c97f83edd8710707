package sparkplugin

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

const outOfDate = "the jar is out of date: run `make plugin`"

// sources returns the source files of the jar, sorted by name.
func sources(t *testing.T) (paths []string) {
	t.Helper()
	err := filepath.WalkDir("src/main", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(paths)
	return paths
}

// contents returns the files in the jar.
func contents(t *testing.T) map[string][]byte {
	t.Helper()
	jar, err := zip.NewReader(bytes.NewReader(Jar), int64(len(Jar)))
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string][]byte)
	for _, f := range jar.File {
		r, err := f.Open()
		if err != nil {
			t.Fatal(err)
		}
		if files[f.Name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func TestTheJarWasBuiltFromTheCurrentSources(t *testing.T) {
	sum := sha256.New()
	for _, path := range sources(t) {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		sum.Write(content)
	}
	manifest := string(contents(t)["META-INF/MANIFEST.MF"])
	unfolded := strings.ReplaceAll(manifest, "\r\n ", "")
	if !strings.Contains(unfolded, "Sources-SHA-256: "+hex.EncodeToString(sum.Sum(nil))) {
		t.Errorf("%s\nwant Sources-SHA-256 %x in the manifest:\n%s", outOfDate, sum.Sum(nil), manifest)
	}
}

// During an upgrade, tasks still carry it, in base64. This leaves about 25 KB for a driver's arguments.
func TestTheDriverAndExecutorJarsAreSmall(t *testing.T) {
	driver, err := Driver()
	if err != nil || len(driver) > 72_000 {
		t.Errorf("the driver's jar = %d bytes, %v, want at most 72000", len(driver), err)
	}
	if executor, err := TaskExecutor(); err != nil || len(executor) > 16_000 { // which is in each Mesos task
		t.Errorf("the task executor's jar = %d bytes, %v, want at most 16000", len(executor), err)
	}
}

// It is in the task of every driver, and has to run on Java 8 without Spark's libraries.
func TestTheBootstrapIsOneSmallClass(t *testing.T) {
	jar, err := Bootstrap()
	if err != nil || len(jar) > 4000 {
		t.Fatalf("the bootstrap jar = %d bytes, %v, want at most 4000", len(jar), err)
	}
	const java8 = 52
	if class := contents(t)[bootstrapClasses+"Fetch.class"]; class[7] != java8 || bytes.Contains(class, []byte("org/apache")) {
		t.Errorf("Fetch.class has version %d, want Java 8's and no reference to org/apache: %q", class[7], class)
	}
}

// An executor of each kind of resource profile gets what it would get on Kubernetes.
func TestResourceProfilesMatchRealSparkVersions(t *testing.T) {
	for version, spark := range map[string]*sparkfixture.Spark{"3": sparkfixture.Require(t), "4": sparkfixture.Require4(t)} {
		dir := t.TempDir()
		jar := filepath.Join(dir, "plugin.jar")
		if err := os.WriteFile(jar, Jar, 0o600); err != nil {
			t.Fatal(err)
		}
		classes := strings.Join([]string{dir, jar, filepath.Join(spark.Home(), "jars", "*")}, ":")
		run := func(program string, args ...string) string {
			cmd := exec.Command(filepath.Join(spark.JavaHome(), "bin", program), append([]string{"-cp", classes}, args...)...)
			cmd.Stderr = t.Output()
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("running %s: %v", program, err)
			}
			return string(out)
		}
		run("javac", "-nowarn", "-proc:none", "-d", dir, "testdata/ProfileTable.java")
		rows := strings.Split(strings.TrimSpace(run("java", "io.github.hadispatcher.spark.ProfileTable")), "\n")
		for _, row := range rows {
			what, amounts, _ := strings.Cut(row, ": ")
			if ours, theirs, _ := strings.Cut(amounts, " | "); ours != theirs {
				t.Errorf("Spark %s, %s: %s, on Kubernetes %s", version, what, ours, theirs)
			}
		}
		if len(rows) < 15 {
			t.Errorf("Spark %s: only %d rows", version, len(rows))
		}
	}
}

// The jar is compiled against one Spark, and uses classes that Spark does not promise to keep.
func TestEverythingThePluginCallsExistsInRealSparkVersions(t *testing.T) {
	const jar = "ha-dispatcher-spark.jar"
	for _, spark := range []*sparkfixture.Spark{sparkfixture.Require4(t), sparkfixture.RequireNewest(t)} {
		cmd := exec.Command(filepath.Join(spark.JavaHome(), "bin", "java"), "-cp", jar+":"+filepath.Join(spark.Home(), "jars", "*"), "testdata/Unresolved.java", jar)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		count, missing, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
		n, _ := strconv.Atoi(count)
		if err != nil {
			t.Fatalf("Spark %s: got the error %v and the output %q, want no error", spark.Version(), err, out)
		}
		if n < 500 {
			t.Errorf("Spark %s: the methods and fields that were checked: got %v, want at least 500", spark.Version(), n)
		}
		if missing != "" {
			t.Errorf("Spark %s: the missing methods and fields: got %q, want none", spark.Version(), missing)
		}
	}
}

// The jar contains exactly the classes that the compiler generates from the sources.
func TestTheJarMatchesTheRealCompilersOutput(t *testing.T) {
	spark := sparkfixture.Require(t)
	classes := t.TempDir()
	args := []string{"--release", "8", "-g:lines,source", "-nowarn", "-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", classes}
	for _, path := range sources(t) {
		if filepath.Ext(path) == ".java" {
			args = append(args, path)
		}
	}
	if out, err := exec.Command(filepath.Join(spark.JavaHome(), "bin", "javac"), args...).CombinedOutput(); err != nil {
		t.Fatalf("javac failed: %v\n%s", err, out)
	}
	files := contents(t)
	err := fs.WalkDir(os.DirFS(classes), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		class, err := os.ReadFile(filepath.Join(classes, path))
		if !bytes.Equal(class, files[path]) {
			t.Errorf("%s differs: %s", path, outOfDate)
		}
		delete(files, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range files {
		if strings.HasSuffix(name, ".class") {
			t.Errorf("%s has no source: %s", name, outOfDate)
		}
	}
}
