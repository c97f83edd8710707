package realmesos

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Name is the name of this fixture in HA_DISPATCHER_REQUIRE.
const Name = "realmesos"

// ErrUnavailable matches the errors of Build and Start if a real Mesos cannot
// be built; the text says what is missing.
var ErrUnavailable = fixture.ErrUnavailable

//go:embed source
var sources embed.FS

// Programs are the programs of a built Mesos.
type Programs struct {
	dir string
}

// Dir returns the directory that contains bin/mesos-master and the other
// programs.
func (p *Programs) Dir() string { return p.dir }

func (p *Programs) program(role string) string {
	return filepath.Join(p.dir, "bin", "mesos-"+role)
}

// build runs once, so that later tests in a binary do not wait for a registry
// that the first could not reach.
var build = sync.OnceValues(func() (*Programs, error) { return Build(context.Background()) })

// Require starts a Mesos for the duration of a test; see fixture.Require.
func Require(t fixture.TB, options Options) *Mesos {
	t.Helper()
	m := fixture.Require(t, func() (*Mesos, error) {
		if _, err := build(); err != nil {
			return nil, err
		}
		return Start(t.Context(), options)
	})
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// Build returns the programs from the cache. If they are missing, it builds
// them first, which takes about 5 s, or 10 s with the installation of Debian
// packages. Concurrent callers, also in other processes, wait for the one that
// builds.
func Build(ctx context.Context) (*Programs, error) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		return nil, unavailable("the only build of libmesos is for linux/amd64", "use such a machine")
	}
	version, err := sourceHash()
	if err != nil {
		return nil, err
	}
	usable := func(dir string) bool { return (&Programs{dir}).verify(ctx) == nil }
	dir, err := fixture.Cached(ctx, Name+"-"+version, "mesos", usable, func(scratch string) error { return runBuild(ctx, scratch) })
	if err != nil {
		return nil, err
	}
	programs := &Programs{dir}
	return programs, programs.verify(ctx)
}

// verify runs the master without settings, which it refuses after 30 ms. This
// proves that the dynamic linker has found all libraries, although another
// machine may have filled the cache.
func (p *Programs) verify(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, p.program("master"))
	cmd.Env = []string{}
	output, err := cmd.CombinedOutput()
	if bytes.Contains(output, []byte("LIBPROCESS_PORT")) {
		return nil
	}
	return fmt.Errorf("realmesos: %s does not run: %w: %s", p.program("master"), err, output)
}

// runBuild runs build.sh, which creates the directory mesos in scratch.
func runBuild(ctx context.Context, scratch string) error {
	if err := os.CopyFS(scratch, sources); err != nil {
		return err
	}
	cmd := fixture.Command(ctx, "/bin/sh", filepath.Join(scratch, "source", "build.sh"), filepath.Join(scratch, "mesos"))
	cmd.Env = append(os.Environ(), "TMPDIR="+scratch)
	if log, err := cmd.CombinedOutput(); err != nil {
		return buildFailure(ctx, err, string(log))
	}
	return nil
}

// buildFailure distinguishes missing prerequisites from bugs, by the exit codes
// documented in build.sh.
func buildFailure(ctx context.Context, err error, log string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("realmesos: build interrupted: %w", context.Cause(ctx))
	}
	log = strings.TrimSpace(log)
	lastLine := log[strings.LastIndexByte(log, '\n')+1:]
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		switch exit.ExitCode() {
		case 10:
			return unavailable(lastLine, "run once as root with access to the Debian package registry")
		case 11:
			return unavailable(lastLine, "run once with access to PyPI")
		}
	}
	return fmt.Errorf("realmesos: build failed: %w\n%s", err, log)
}

func unavailable(missing, remedy string) error {
	return &fixture.UnavailableError{Name: Name, Missing: missing, Remedy: remedy}
}

// sourceHash returns a hash of the embedded sources. It is part of the cache directory's name, so changed sources
// trigger a new build.
func sourceHash() (string, error) {
	sum := sha256.New()
	err := fs.WalkDir(sources, "source", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := sources.ReadFile(path)
		fmt.Fprintf(sum, "%s %d\n%s", path, len(content), content)
		return err
	})
	return hex.EncodeToString(sum.Sum(nil))[:12], err
}
