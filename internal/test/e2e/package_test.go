package e2e_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// packageTools finds what TestRealPackageInstallsAndRunsUnderSystemd needs: a Debian, and the right to boot a copy of it.
func packageTools() (struct{}, error) {
	for _, program := range []string{"dpkg", "rpm", "systemd-nspawn", "curl", "unshare"} {
		if _, err := exec.LookPath(program); err != nil {
			return struct{}{}, &fixture.UnavailableError{Name: "package", Missing: err.Error(), Remedy: "run it on Debian, with rpm, systemd-container and curl"}
		}
	}
	if out, err := exec.Command("unshare", "--mount", "--net", "true").CombinedOutput(); err != nil {
		return struct{}{}, &fixture.UnavailableError{Name: "package", Missing: string(out), Remedy: "run it as root"}
	}
	return struct{}{}, nil
}

// release runs `make release` for this machine, and returns the directory with the files.
func release(t *testing.T, version string) string {
	t.Helper()
	dir := t.TempDir()
	run := exec.Command("make", "-C", "../../..", "release", "DIST="+dir, "VERSION="+version, "ARCHS="+runtime.GOARCH, "RELEASE_GO=auto")
	run.Env = append(os.Environ(), "GOFLAGS=", "MAKEFLAGS=", "GOTESTFLAGS=") // not those of the tests, such as -race
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("make release: %v\n%s", err, out)
	}
	return dir
}

// bootWithReleaseIn boots a copy of this machine, which vanishes afterwards, and runs
// testdata/package.sh as its only service.
func bootWithReleaseIn(t *testing.T, dir string) {
	t.Helper()
	script, err := filepath.Abs("testdata/package.sh")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	// systemd-nspawn does not take / itself.
	boot := fixture.Command(ctx, "unshare", "--mount", "sh", "-c", `mount --bind / "$1" && exec systemd-nspawn --quiet \
		--directory="$1" --volatile=overlay --bind-ro="$2":/release --bind-ro="$3":/package.sh --private-network \
		--register=no --keep-unit --link-journal=no --console=read-only --boot systemd.show_status=no systemd.run=/package.sh`,
		"sh", t.TempDir(), dir, script)
	if out, err := boot.CombinedOutput(); err != nil || !strings.Contains(string(out), "all is well") {
		t.Errorf("want package.sh to succeed and print 'all is well', got error %v and output:\n%s", err, out)
	}
}

// Somebody installs the package, starts the node with the configuration in it, upgrades and
// removes it.
func TestRealPackageInstallsAndRunsUnderSystemd(t *testing.T) {
	t.Parallel()
	fixture.Require(t, packageTools)
	dir := release(t, "1.2.3")
	deb := filepath.Join(dir, "ha-dispatcher_1.2.3_"+runtime.GOARCH+".deb")
	list, err := exec.Command("dpkg-deb", "--contents", deb).CombinedOutput()
	if err != nil {
		t.Fatalf("list the contents of %s: %v\n%s", deb, err, list)
	}
	for _, file := range []string{
		"-rwxr-xr-x root/root ./usr/bin/ha-dispatcher", "-rw-r--r-- root/root ./usr/lib/systemd/system/ha-dispatcher.service",
		"drwxr-s--- root/ha-dispatcher ./etc/ha-dispatcher/", "-rw-r----- root/ha-dispatcher ./etc/ha-dispatcher/ha-dispatcher.conf",
		"drwx------ ha-dispatcher/ha-dispatcher ./var/lib/ha-dispatcher/", "-rw-r--r-- root/root ./usr/share/man/man1/ha-dispatcher-serve.1.gz",
		"-rw-r--r-- root/root ./usr/share/bash-completion/completions/ha-dispatcher",
		"-rw-r--r-- root/root ./usr/share/ha-dispatcher/ha-dispatcher-spark.jar",
	} {
		found := false
		for line := range strings.Lines(string(list)) {
			f := strings.Fields(line)
			found = found || f[0]+" "+f[1]+" "+f[len(f)-1] == file
		}
		if !found {
			t.Errorf("the package lacks %s:\n%s", file, list)
		}
	}
	bootWithReleaseIn(t, dir)

	// Anybody can check that the files come from these sources.
	first, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := os.ReadFile(filepath.Join(release(t, "1.2.3"), "SHA256SUMS")); !bytes.Equal(first, again) {
		t.Errorf("the same sources give other files:\n%s\n%s", first, again)
	}
}
