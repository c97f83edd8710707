package sparkfixture

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
)

//go:embed source/mesosjava.cpp
var bindingSource []byte

//go:embed source/MesosExecutorDriver.java
var executorSource []byte

const libraryName = "libmesosjava.so"

// components holds the locations of everything that Spark's own dispatcher needs in order to run.
type components struct {
	spark   *Spark
	library string // the native part of the Java binding
}

// build returns the components from the fixture cache, and first builds those that are missing.
func build(ctx context.Context) (*components, error) {
	mesos, err := realmesos.Build(ctx)
	if err != nil {
		return nil, err
	}
	spark, err := Find(ctx, Version3)
	if err != nil {
		return nil, err
	}
	p := &components{spark: spark}
	// The library contains the path of libmesos, so the hash includes it.
	sum := sha256.Sum256(slices.Concat(bindingSource, executorSource, []byte(mesos.Dir())))
	compile := func(scratch string) error { return p.compile(ctx, scratch, filepath.Join(mesos.Dir(), "lib")) }
	p.library, err = fixture.Cached(ctx, "upstream-"+hex.EncodeToString(sum[:6]), libraryName, fixture.Exists, compile)
	return p, err
}

// DriverEnv returns the environment in which Spark 3.5.1 runs a driver with its
// own backends for Mesos. It has the same prerequisites as [StartDispatcher].
func DriverEnv(ctx context.Context) ([]string, error) {
	p, err := build(ctx)
	if err != nil {
		return nil, err
	}
	return append(p.mesosEnv(), "SPARK_CONF_DIR="+filepath.Dir(p.library)), nil
}

// mesosEnv returns Spark's environment, plus the variables that load the native library and keep libprocess on
// loopback.
func (p *components) mesosEnv() []string {
	return append(p.spark.Env(), "MESOS_NATIVE_JAVA_LIBRARY="+p.library,
		"LIBPROCESS_IP=127.0.0.1", "LIBPROCESS_SSL_ENABLED=false", "LIBPROCESS_NUM_WORKER_THREADS=4")
}

// compile builds the executor's classes, and the native library in scratch. The presence of the library in the cache
// means that everything is built.
func (p *components) compile(ctx context.Context, scratch, libmesos string) error {
	if err := p.compileExecutor(ctx, scratch); err != nil {
		return err
	}
	code := filepath.Join(scratch, "mesosjava.cpp")
	if err := os.WriteFile(code, bindingSource, 0o644); err != nil {
		return err
	}
	include := filepath.Join(p.spark.JavaHome(), "include")
	return fixture.Run(ctx, "g++", "-O1", "-std=c++23", "-Wall", "-pthread", "-fPIC", "-shared",
		"-I"+include, "-I"+filepath.Join(include, "linux"), "-o", filepath.Join(scratch, libraryName), code,
		"-L"+libmesos, "-l:libmesos.so", "-l:libpython2.7-stub.so",
		"-Wl,--disable-new-dtags", "-Wl,-rpath,"+libmesos, "-Wl,-rpath-link,"+libmesos)
}

// compileExecutor compiles the MesosExecutorDriver class that fine-grained executors need, and writes a
// spark-defaults.conf that adds the class to their class path.
func (p *components) compileExecutor(ctx context.Context, scratch string) error {
	dir := filepath.Dir(scratch) // the cache directory
	code, classes := filepath.Join(scratch, "MesosExecutorDriver.java"), filepath.Join(dir, "classes")
	if err := os.WriteFile(code, executorSource, 0o644); err != nil {
		return err
	}
	if err := fixture.Run(ctx, filepath.Join(p.spark.JavaHome(), "bin", "javac"), "-cp", filepath.Join(p.spark.Home(), "jars", "*"),
		"-proc:none", "-d", classes, code); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "spark-defaults.conf"), []byte("spark.executor.extraClassPath "+classes+"\n"), 0o644)
}
