package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestDaemonPropertiesHaveTheSyntaxOfFlags(t *testing.T) {
	f := PropertyFlags{File: filepath.Join(t.TempDir(), "spark.conf"), Conf: []string{sparkconf.HoldFor.Name + "=1m30s"}}
	assert.NoError(t, os.WriteFile(f.File, []byte(sparkconf.HoldAfter.Name+" 1 h 30 min\n"), 0o600))
	t.Setenv("SPARK_DAEMON_JAVA_OPTS", "-Dspark.driver.memory=1.5GiB")
	conf, err := f.Load()
	assert.NoError(t, err)
	holdFor, err := sparkconf.HoldFor.Get(conf)
	assert.NoError(t, err)
	assert.Equal(t, "from --conf", holdFor.String(), "1m30s")
	holdAfter, err := sparkconf.HoldAfter.Get(conf)
	assert.NoError(t, err)
	assert.Equal(t, "from the file", holdAfter.String(), "1h30m0s")
	memory, err := sparkconf.DriverMemory.Get(conf)
	assert.NoError(t, err)
	assert.Equal(t, "from the JVM options", memory, 1536<<20)
}

func TestTheErrorForAMalformedPairDoesNotShowItsValue(t *testing.T) {
	for text, want := range map[string]string{
		"spark.mesos.secret hunter2":   "--conf spark.mesos.secret …: must be KEY=VALUE",
		"spark.mesos.secret:hunter2":   "--conf spark.mesos.secret:…: must be KEY=VALUE",
		"spark.mesos.secret hunter2==": `--conf "spark.mesos.secret …": must be KEY=VALUE, without white space`,
		"spark.mesos.secret =hunter2":  `--conf "spark.mesos.secret ": must be KEY=VALUE, without white space`,
		"=hunter2":                     "--conf =…: must be KEY=VALUE",
	} {
		_, _, err := SplitKeyValue("--conf", text, "KEY=VALUE")
		assert.Contains(t, err, want)
	}
}

func TestTheErrorForAPropertyInAFileOfFlagsDoesNotShowItsValue(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.conf")
	assert.NoError(t, os.WriteFile(path, []byte("spark.mesos.secret hunter2==\n"), 0o600))
	_, err := ApplyConfigFile(path, newContextAdd().Flags(), newContextAdd())
	assert.Contains(t, err, `unknown key "spark.mesos.secret"`)
	assert.NotContains(t, err, "hunter2")
}
