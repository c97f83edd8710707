package dockerfixture

import (
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Name is the name of this fixture in fixture.RequireEnv.
const Name = "docker"

// unpackEngine is a shell script that extracts Docker into the directory engine. `docker run --init` needs tini.
const unpackEngine = `set -e
packages='docker.io containerd runc tini'
apt-get download -qq $packages || { apt-get update -qq && apt-get download -qq $packages; }
for package in *.deb; do dpkg-deb --extract "$package" engine; done`

// Engine returns the directory in the fixture cache that has Debian's packages of Docker, and downloads them if
// necessary. They are only unpacked, because installing them would start a daemon for the whole machine.
func Engine(ctx context.Context) (string, error) {
	return fixture.Cached(ctx, Name, "engine", fixture.Exists, func(scratch string) error {
		cmd := fixture.Command(ctx, "sh", "-c", unpackEngine)
		cmd.Dir = scratch
		if out, err := cmd.CombinedOutput(); err != nil {
			return &fixture.UnavailableError{
				Name: Name, Missing: fmt.Sprintf("Debian's packages of Docker (%v: %s)", err, out), Remedy: "use Debian 12, as root",
			}
		}
		return nil
	})
}
