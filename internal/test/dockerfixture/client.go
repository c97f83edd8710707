package dockerfixture

import (
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// This file provides the real docker client, with which the agent talks to the mock daemon.

// Name is the name of this fixture in fixture.RequireEnv.
const Name = "docker"

// unpackClient is a shell script that extracts the docker client from Debian's package without installing the package.
const unpackClient = `set -e
apt-get download -qq docker.io || { apt-get update -qq && apt-get download -qq docker.io; }
dpkg-deb --fsys-tarfile docker.io_*.deb | tar -x --strip-components=3 ./usr/bin/docker`

// clientPath returns the path of the docker client in the fixture cache, and downloads the client if necessary.
func clientPath(ctx context.Context) (string, error) {
	return fixture.Cached(ctx, Name, "docker", fixture.Exists, func(scratch string) error {
		cmd := fixture.Command(ctx, "sh", "-c", unpackClient)
		cmd.Dir = scratch
		if out, err := cmd.CombinedOutput(); err != nil {
			return &fixture.UnavailableError{
				Name: Name, Missing: fmt.Sprintf("Debian's package docker.io (%v: %s)", err, out), Remedy: "use Debian 12, as root",
			}
		}
		return nil
	})
}
