package upstream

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
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

//go:embed source/mesosjava.cpp
var bindingSource []byte

//go:embed source/MesosExecutorDriver.java
var executorSource []byte

// components holds the locations of everything that Spark's own dispatcher needs in order to run.
type components struct {
	spark    *sparkfixture.Spark
	javaHome string
	dir      string // in the fixture cache
	library  string // the native part of the Java binding
}

// build returns the components from the fixture cache, and first builds those that are missing.
func build(ctx context.Context) (*components, error) {
	mesos, err := realmesos.Build(ctx)
	if err != nil {
		return nil, err
	}
	spark, err := sparkfixture.Find(ctx, sparkfixture.Version3)
	if err != nil {
		return nil, err
	}
	p := &components{spark: spark}
	for _, variable := range spark.Env() {
		if home, found := strings.CutPrefix(variable, "JAVA_HOME="); found {
			p.javaHome = home
		}
	}
	// The library contains the path of libmesos, so the hash includes it.
	sum := sha256.Sum256(slices.Concat(bindingSource, executorSource, []byte(mesos.Dir())))
	dir, err := fixture.CacheDir("upstream-" + hex.EncodeToString(sum[:6]))
	if err != nil {
		return nil, err
	}
	unlock, err := fixture.Lock(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return nil, err
	}
	defer unlock()
	p.dir, p.library = dir, filepath.Join(dir, "libmesosjava.so")
	if _, err = os.Stat(p.library); errors.Is(err, fs.ErrNotExist) {
		err = p.compile(ctx, dir, filepath.Join(mesos.Dir(), "lib"))
	}
	return p, err
}

// DriverEnv returns the environment in which Spark 3.5.1 runs a driver with its
// own backends for Mesos. It has the same prerequisites as [Start].
func DriverEnv(ctx context.Context) ([]string, error) {
	p, err := build(ctx)
	if err != nil {
		return nil, err
	}
	return append(p.mesosEnv(), "SPARK_CONF_DIR="+p.dir), nil
}

// mesosEnv returns Spark's environment, plus the variables that load the native library and keep libprocess on
// loopback.
func (p *components) mesosEnv() []string {
	return append(p.spark.Env(), "MESOS_NATIVE_JAVA_LIBRARY="+p.library,
		"LIBPROCESS_IP=127.0.0.1", "LIBPROCESS_SSL_ENABLED=false", "LIBPROCESS_NUM_WORKER_THREADS=4")
}

// compile builds the executor's classes and the native library. The library comes last, because build takes its
// presence to mean that everything is built. The caller must hold the lock of dir.
func (p *components) compile(ctx context.Context, dir, libmesos string) error {
	scratch, err := fixture.Scratch(dir)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	if err := p.compileExecutor(ctx, scratch); err != nil {
		return err
	}
	code, builtLibrary := filepath.Join(scratch, "mesosjava.cpp"), filepath.Join(scratch, "libmesosjava.so")
	if err := os.WriteFile(code, bindingSource, 0o644); err != nil {
		return err
	}
	include := filepath.Join(p.javaHome, "include")
	cmd := fixture.Command(ctx, "g++", "-O1", "-std=c++17", "-Wall", "-pthread", "-fPIC", "-shared",
		"-I"+include, "-I"+filepath.Join(include, "linux"), "-o", builtLibrary, code,
		"-L"+libmesos, "-l:libmesos.so", "-l:libpython2.7-stub.so",
		"-Wl,--disable-new-dtags", "-Wl,-rpath,"+libmesos, "-Wl,-rpath-link,"+libmesos)
	if err := run(cmd); err != nil {
		return err
	}
	// The library gets its final name only when it is complete.
	return os.Rename(builtLibrary, p.library)
}

// compileExecutor compiles the MesosExecutorDriver class that fine-grained executors need, and writes a
// spark-defaults.conf that adds the class to their class path.
func (p *components) compileExecutor(ctx context.Context, scratch string) error {
	code, classes := filepath.Join(scratch, "MesosExecutorDriver.java"), filepath.Join(p.dir, "classes")
	if err := os.WriteFile(code, executorSource, 0o644); err != nil {
		return err
	}
	if err := run(fixture.Command(ctx, filepath.Join(p.javaHome, "bin", "javac"), "-cp", filepath.Join(p.spark.Home(), "jars", "*"),
		"-proc:none", "-d", classes, code)); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(p.dir, "spark-defaults.conf"), []byte("spark.executor.extraClassPath "+classes+"\n"), 0o644)
}

// run runs a compiler, and includes its output in the error if it fails.
func run(cmd *exec.Cmd) error {
	if log, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("upstream: compile the Java binding: %w\n%s", err, log)
	}
	return nil
}
