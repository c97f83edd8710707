package sparkfixture

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// The versions of Spark that tests use by default.
const (
	Version3 = "3.5.1" // the last version line with spark-mesos
	Version4 = "4.0.1" // can only submit to spark:// URLs
	// VersionNewest differs from Version4 in the classes that fine-grained mode uses, and supports fractional
	// cores.
	VersionNewest = "4.3.0"
)

// versionByFixture maps the fixtures' names in HA_DISPATCHER_REQUIRE to versions of Spark. An environment variable can
// select any other version on PyPI, for example HA_DISPATCHER_SPARK4=4.3.0.
var versionByFixture = map[string]string{
	"spark":  cmp.Or(os.Getenv("HA_DISPATCHER_SPARK"), Version3),
	"spark4": cmp.Or(os.Getenv("HA_DISPATCHER_SPARK4"), Version4),
}

// MainClass is the main class of AppJar. Its source,
// src/hadispatcher/SparkPi.java, describes the arguments.
const MainClass = "hadispatcher.SparkPi"

// ErrUnavailable matches the error of Find if Spark is unavailable; the text
// says what is missing and how to get it.
var ErrUnavailable = fixture.ErrUnavailable

// Spark is an unpacked Spark with the compiled application.
type Spark struct {
	version, home, appJar, javaHome string
}

// Version returns the version, such as Version3.
func (s *Spark) Version() string { return s.version }

// Home returns the value for SPARK_HOME.
func (s *Spark) Home() string { return s.home }

// JavaHome returns the JDK that Spark uses.
func (s *Spark) JavaHome() string { return s.javaHome }

// SubmitPath returns the path of spark-submit.
func (s *Spark) SubmitPath() string { return filepath.Join(s.home, "bin", "spark-submit") }

// AppJar returns the path of the jar that contains MainClass.
func (s *Spark) AppJar() string { return s.appJar }

// Env returns the environment for this Spark's programs: the current environment without the settings of any other
// Spark.
func (s *Spark) Env() []string {
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "SPARK_") || strings.HasPrefix(variable, "JAVA_HOME=")
	})
	return append(env, "SPARK_HOME="+s.home, "JAVA_HOME="+s.javaHome, "SPARK_LOCAL_IP=127.0.0.1")
}

// Command prepares spark-submit with these arguments; it is killed when ctx ends.
func (s *Spark) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := fixture.Command(ctx, s.SubmitPath(), args...)
	cmd.Env = s.Env()
	return cmd
}

// Submit runs spark-submit with these arguments and returns its output, stdout
// and stderr combined.
func (s *Spark) Submit(ctx context.Context, args ...string) (string, error) {
	output, err := s.Command(ctx, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("spark-submit %s: %w", s.version, err)
	}
	return string(output), err
}

// find3 and find4 run once, so that later tests in a binary do not wait for a
// registry that the first could not reach.
var (
	find3 = sync.OnceValues(func() (*Spark, error) { return Find(context.Background(), versionByFixture["spark"]) })
	find4 = sync.OnceValues(func() (*Spark, error) { return Find(context.Background(), versionByFixture["spark4"]) })
)

// Require returns Spark 3, or skips or fails the test. Its name in
// HA_DISPATCHER_REQUIRE is "spark".
func Require(t fixture.TB) *Spark {
	t.Helper()
	return fixture.Require(t, find3)
}

// Require4 is like Require for Spark 4, whose fixture name is "spark4".
func Require4(t fixture.TB) *Spark {
	t.Helper()
	return fixture.Require(t, find4)
}

// RequireNewest is like Require4 for VersionNewest.
func RequireNewest(t fixture.TB) *Spark {
	t.Helper()
	return fixture.Require(t, func() (*Spark, error) { return Find(context.Background(), VersionNewest) })
}

// fixtureName returns the name in HA_DISPATCHER_REQUIRE that covers a version of Spark.
func fixtureName(version string) string {
	if strings.HasPrefix(version, "4.") {
		return "spark4"
	}
	return "spark"
}
