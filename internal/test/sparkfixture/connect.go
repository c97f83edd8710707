package sparkfixture

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// connectPackages are those that pyspark[connect] depends on.
var connectPackages = []string{
	"grpcio==1.86.1", "grpcio-status==1.86.0", "googleapis-common-protos==1.76.0", "protobuf==7.37.1",
	"pandas==2.3.3", "numpy==2.4.6", "pyarrow==27.0.0", "zstandard==0.26.0",
}

// ConnectPath returns the PYTHONPATH for a client of Spark Connect. The first call downloads its packages.
func (s *Spark) ConnectPath(ctx context.Context) (string, error) {
	sum := sha256.Sum256([]byte(strings.Join(connectPackages, " ")))
	name := fmt.Sprintf("packages-%x", sum[:6])
	packages, err := fixture.Cached(ctx, "spark-connect", name, fixture.Exists, func(scratch string) error {
		install := []string{"-m", "pip", "--disable-pip-version-check", "install", "-q", "--no-compile", "--only-binary", ":all:",
			"--target", filepath.Join(scratch, name)}
		if output, err := fixture.Command(ctx, "python3", append(install, connectPackages...)...).CombinedOutput(); err != nil {
			return unavailable(s.version, "pip cannot install the packages for Spark Connect: "+lastLine(output), "have Python 3.11 or later with pip, and PyPI within reach")
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	py4j, err := filepath.Glob(filepath.Join(s.home, "python", "lib", "py4j-*.zip"))
	return strings.Join(append(py4j, filepath.Join(s.home, "python"), packages), ":"), err
}
