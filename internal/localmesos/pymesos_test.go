package localmesos_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

const pymesosVersion = "0.3.15"

// PyMesos is an independent client, so it represents others.
func TestRealPyMesosRunsATask(t *testing.T) {
	python := fixture.Require(t, func() (string, error) { return pymesosEnvironment(t.Context()) })
	m := localmesos.ForTest(t, localmesos.Options{Resources: "cpus:2;mem:256", Attributes: "rack:a"})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, python, "testdata/pymesos_scheduler.py", m.Addr()).CombinedOutput()
	if err != nil {
		t.Fatalf("the PyMesos scheduler failed: %v\n%s", err, out)
	}
	for _, want := range []string{"registered", "TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED", "TASK_KILLED", "done"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if got := readSandbox(t, m, "hello", "stdout"); got != "hello from pymesos\n" {
		t.Errorf("stdout %q", got)
	}
}

// pymesosEnvironment returns a Python with PyMesos, installed once per version.
func pymesosEnvironment(ctx context.Context) (string, error) {
	missing := func(what string) error {
		return &fixture.UnavailableError{Name: "pymesos", Missing: what, Remedy: "install Python 3 with pip and venv, and a C compiler"}
	}
	python, err := exec.LookPath("python3")
	if err != nil {
		return "", missing("no python3")
	}
	dir, err := fixture.CacheDir("pymesos-" + pymesosVersion)
	if err != nil {
		return "", err
	}
	installed := filepath.Join(dir, "bin", "python")
	if exec.Command(installed, "-c", "import pymesos").Run() == nil {
		return installed, nil
	}
	// Created under a temporary name and renamed, so that neither a failed
	// attempt nor another test process leaves an incomplete one. Scripts in it
	// would contain the old path, but its python does not.
	fresh, err := os.MkdirTemp(filepath.Dir(dir), "pymesos-new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(fresh)
	shim, err := filepath.Abs("testdata/pymesos-build") // see imp.py there
	if err != nil {
		return "", err
	}
	own := filepath.Join(fresh, "bin", "python")
	install := []string{own, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-build-isolation"}
	for _, args := range [][]string{
		{python, "-m", "venv", fresh},
		append(slices.Clone(install), "setuptools<81", "wheel"),
		append(slices.Clone(install), "http-parser==0.9.0"),
		append(slices.Clone(install), "pymesos=="+pymesosVersion),
		{own, "-c", "import pymesos"},
	} {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = os.Environ()
		if args[len(args)-1] == "http-parser==0.9.0" {
			cmd.Env = append(cmd.Env, "PYTHONPATH="+shim)
		}
		out, err := cmd.CombinedOutput()
		cancel()
		if err != nil {
			return "", missing(fmt.Sprintf("%s: %v: %s", strings.Join(args, " "), err, out))
		}
	}
	os.RemoveAll(dir)
	if err := os.Rename(fresh, dir); err != nil && exec.Command(installed, "-c", "import pymesos").Run() != nil {
		return "", err
	}
	return installed, nil
}
