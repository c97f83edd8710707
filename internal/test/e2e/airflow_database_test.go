package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// airflowDatabase is a PostgreSQL that listens only on a socket in dir. With SQLite, concurrent writes deadlock Airflow's API server.
type airflowDatabase struct{ bin, dir string }

// nobody runs the database if the test runs as root, which PostgreSQL refuses.
const nobody = 65534

func findPostgreSQL() (string, error) {
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(found) == 0 {
		return "", &fixture.UnavailableError{Name: "airflow", Missing: "PostgreSQL", Remedy: "install Debian's package postgresql"}
	}
	return filepath.Dir(found[0]), nil
}

func startAirflowDatabase(t *testing.T) airflowDatabase {
	t.Helper()
	d := airflowDatabase{bin: fixture.Require(t, findPostgreSQL), dir: shortDir(t)}
	if os.Getuid() == 0 {
		assert.NoError(t, os.Chown(d.dir, nobody, nobody))
	}
	if out, err := d.command(t, "initdb", "--no-sync", "--username=airflow", "--encoding=UTF8", "--locale=C").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := d.command(t, "postgres", "--fsync=off", "--listen_addresses=", "--unix_socket_directories="+d.dir)
	server.Cancel = func() error { return server.Process.Signal(syscall.SIGQUIT) } // so that it ends its children
	assert.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	eventually(t, "PostgreSQL", func() string {
		if out, err := d.command(t, "pg_isready").CombinedOutput(); err != nil {
			return fmt.Sprintf("%v: %s", err, out)
		}
		return ""
	})
	return d
}

func (d airflowDatabase) url() string { return "postgresql+psycopg2://airflow@/postgres?host=" + d.dir }

func (d airflowDatabase) command(t *testing.T, program string, args ...string) *exec.Cmd {
	cmd := fixture.Command(t.Context(), filepath.Join(d.bin, program), args...)
	cmd.Dir = d.dir
	cmd.Env = append(os.Environ(), "PGDATA="+d.dir, "PGHOST="+d.dir, "PGUSER=airflow", "PGDATABASE=postgres")
	if os.Getuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}
