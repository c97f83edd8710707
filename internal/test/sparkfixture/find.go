package sparkfixture

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// minJDK is the oldest supported major version of the JDK. The application is compiled for it.
const minJDK = 17

//go:embed src/hadispatcher/SparkPi.java
var appSource []byte

// supportedVersion matches the versions of Spark that Find accepts.
var supportedVersion = regexp.MustCompile(`^(3\.5|4\.\d+)\.\d+$`)

// Find returns the given version of Spark (3.5 or later) from the cache, downloading and compiling it first if
// necessary. Concurrent callers, even in other processes, wait for the one that does so.
func Find(ctx context.Context, version string) (*Spark, error) {
	return FindWithProgress(ctx, version, func(string) {})
}

// FindWithProgress is like Find, and calls report with a line about each step that takes time.
func FindWithProgress(ctx context.Context, version string, report func(string)) (*Spark, error) {
	if !supportedVersion.MatchString(version) {
		return nil, fmt.Errorf("sparkfixture: unknown version %q: want one from 3.5.0 on, such as %s", version, Version4)
	}
	javaHome, err := findJDK(ctx, version)
	if err != nil {
		return nil, err
	}
	dir, err := fixture.CacheDir("spark-" + version)
	if err != nil {
		return nil, err
	}
	unlock, err := fixture.Lock(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return nil, err
	}
	defer unlock()

	sum := sha256.Sum256(appSource)
	s := &Spark{
		version:  version,
		home:     filepath.Join(dir, "pyspark"),
		appJar:   filepath.Join(dir, "app-"+hex.EncodeToString(sum[:6])+".jar"),
		javaHome: javaHome,
	}
	if err := ifMissing(s.home, func() error { return s.download(ctx, dir, report) }); err != nil {
		return nil, err
	}
	if err := ifMissing(s.appJar, func() error { return s.compile(ctx, dir) }); err != nil {
		return nil, err
	}
	return s, nil
}

// ifMissing calls provide if path does not exist.
func ifMissing(path string, provide func() error) error {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return provide()
	}
	return err
}

// javaHomeLine and javacVersion extract the JDK's home and major version from the output of javac.
var javaHomeLine = regexp.MustCompile(`(?m)^\s*java\.home = (.+?)\s*$`)
var javacVersion = regexp.MustCompile(`javac (\d+)`)

// findJDK returns the home directory of the JDK in JAVA_HOME or, if that is unset, of the javac in PATH. version is the
// version of Spark, which names the fixture in errors.
func findJDK(ctx context.Context, version string) (string, error) {
	unavailableJDK := func(what string) error {
		return unavailable(version, what, fmt.Sprintf(
			"install a JDK %d (Debian: apt-get install openjdk-%d-jdk-headless)", minJDK, minJDK))
	}
	javac := "javac"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		javac = filepath.Join(home, "bin", "javac")
	}
	output, err := exec.CommandContext(ctx, javac, "-version").CombinedOutput()
	if err != nil {
		return "", unavailableJDK(fmt.Sprintf("no JDK (%v)", err))
	}
	match := javacVersion.FindSubmatch(output)
	if match == nil {
		return "", unavailableJDK(fmt.Sprintf("cannot determine the version of %s: %q", javac, output))
	}
	if major, _ := strconv.Atoi(string(match[1])); major < minJDK {
		return "", unavailableJDK(fmt.Sprintf("the JDK is version %d", major))
	}
	if home := os.Getenv("JAVA_HOME"); home != "" {
		return home, nil
	}
	// A javac in PATH may be a shim, so its location does not help.
	output, err = exec.CommandContext(ctx, javac, "-J-XshowSettings:properties", "-version").CombinedOutput()
	if match = javaHomeLine.FindSubmatch(output); err != nil || match == nil {
		return "", unavailableJDK(fmt.Sprintf("cannot determine the home of %s (%v)", javac, err))
	}
	return string(match[1]), nil
}

// download unpacks Spark in a scratch directory and then renames that to s.home, so that s.home is never incomplete.
// The caller must hold the lock of dir.
func (s *Spark) download(ctx context.Context, dir string, report func(string)) error {
	scratch, err := fixture.Scratch(dir)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	const remedy = "have Python 3 with pip and tar in PATH, and PyPI within reach"
	for _, tool := range []string{"python3", "tar"} {
		if _, err := exec.LookPath(tool); err != nil {
			return unavailable(s.version, "no "+tool, remedy)
		}
	}
	report("downloading it once, into " + dir)
	// A wheel would have the same content, but PyPI has none.
	pip := fixture.Command(ctx, "python3", "-m", "pip", "--disable-pip-version-check",
		"download", "-q", "--no-cache-dir", "--no-deps", "--no-binary", "pyspark", "-d", scratch, "pyspark=="+s.version)
	pip.Env = append(os.Environ(), "TMPDIR="+scratch)
	stop := watchDownload(scratch, report)
	output, err := pip.CombinedOutput()
	stop()
	if err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("sparkfixture: download interrupted: %w", context.Cause(ctx))
		}
		return unavailable(s.version, fmt.Sprintf("pip cannot download pyspark %s: %s",
			s.version, lastLine(output)), remedy)
	}
	report("unpacking")
	root, home := "pyspark-"+s.version, filepath.Join(scratch, "home")
	if err := os.Mkdir(home, 0o755); err != nil {
		return err
	}
	archive := filepath.Join(scratch, root+".tar.gz")
	if err := run(ctx, "tar", "-xzf", archive, "-C", home, "--strip-components=2",
		root+"/deps/bin", root+"/deps/sbin", root+"/deps/jars"); err != nil {
		return err
	}
	python := filepath.Join(home, "python")
	if err := os.Mkdir(python, 0o755); err != nil {
		return err
	}
	if err := run(ctx, "tar", "-xzf", archive, "-C", python, "--strip-components=1", root+"/lib", root+"/pyspark"); err != nil {
		return err
	}
	if err := makeRunnable(filepath.Join(home, "bin"), filepath.Join(home, "sbin")); err != nil {
		return err
	}
	// Without this file, Spark's scripts assume a source tree.
	if err := os.WriteFile(filepath.Join(home, "RELEASE"), nil, 0o644); err != nil {
		return err
	}
	return os.Rename(home, s.home)
}

// makeRunnable adds the mode bits that are missing in the source archive.
func makeRunnable(dirs ...string) error {
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			if err := os.Chmod(filepath.Join(dir, entry.Name()), 0o755); err != nil {
				return err
			}
		}
	}
	return nil
}

// compile builds the application against Spark's jars, and moves the finished jar to s.appJar. The caller must hold the
// lock of dir.
func (s *Spark) compile(ctx context.Context, dir string) error {
	scratch, err := fixture.Scratch(dir)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	source, classes := filepath.Join(scratch, "SparkPi.java"), filepath.Join(scratch, "classes")
	if err := os.WriteFile(source, appSource, 0o644); err != nil {
		return err
	}
	jar := filepath.Join(scratch, "app.jar")
	bin := filepath.Join(s.javaHome, "bin")
	if err := run(ctx, filepath.Join(bin, "javac"), "--release", strconv.Itoa(minJDK), "-nowarn", "-proc:none",
		"-cp", filepath.Join(s.home, "jars", "*"), "-d", classes, source); err != nil {
		return err
	}
	if err := run(ctx, filepath.Join(bin, "jar"), "--create", "--file", jar, "-C", classes, "."); err != nil {
		return err
	}
	return os.Rename(jar, s.appJar)
}

// run runs a program, and includes its output in the error if it fails.
func run(ctx context.Context, program string, args ...string) error {
	if output, err := fixture.Command(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("sparkfixture: %s: %w\n%s", program, err, output)
	}
	return nil
}

func lastLine(output []byte) string {
	text := strings.TrimSpace(string(output))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

func unavailable(version, missing, remedy string) error {
	return &fixture.UnavailableError{Name: fixtureName(version), Missing: missing, Remedy: remedy}
}
