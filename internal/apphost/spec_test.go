package apphost

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestInvalidRegistrationsAreRefusedWithTheirField(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.Users = []string{"ann"}
		c.Shuffle = func(map[string]string) (backend.ShuffleRegistrar, error) { return nil, errors.New("no secret") }
	})
	refused := func(a api.Application, field string) {
		t.Helper()
		_, _, err := f.Register(t.Context(), a, propose.Request{})
		var invalid *InvalidError
		if !errors.As(err, &invalid) || invalid.Field != field || !strings.Contains(invalid.Message, field) || code(err) != fsm.CodeMalformed {
			t.Errorf("invalid %s: Register = %v, want an InvalidError with CodeMalformed that names the field", field, err)
		} else if strings.Contains(err.Error(), "s3cret") {
			t.Errorf("a secret in %v", err)
		}
	}
	many := make(map[string]string)
	for i := range maxProperties + 1 {
		many[fmt.Sprint("spark.p", i)] = ""
	}
	for _, c := range []struct {
		field  string
		change func(*api.Application)
	}{
		{"id", func(a *api.Application) { a.ID = "a/b" }},
		{"id", func(a *api.Application) { a.ID = ".." }},
		{"id", func(a *api.Application) { a.ID = "a-retry-1" }},
		{"id", func(a *api.Application) { a.ID = strings.Repeat("a", 201) }},
		{"name", func(a *api.Application) { a.Name = " " }},
		{"name", func(a *api.Application) { a.Name = strings.Repeat("n", 1025) }},
		{"name", func(a *api.Application) { a.Name = "a\n" }},
		{"name", func(a *api.Application) { a.Name = "\xff" }},
		{"driverUrl", func(a *api.Application) { a.DriverURL = "" }},
		{"driverUrl", func(a *api.Application) { a.DriverURL = "http://CoarseGrainedScheduler@h:1" }},
		{"driverUrl", func(a *api.Application) { a.DriverURL = "spark://CoarseGrainedScheduler@h" }},
		{"driverUrl", func(a *api.Application) { a.DriverURL = "spark://h:1" }},
		{"driverUrl", func(a *api.Application) { a.DriverURL = "spark://CoarseGrainedScheduler:s3cret@h:1" }},
		{"webUiUrl", func(a *api.Application) { a.WebUIURL = "file:///etc/passwd" }},
		{"sparkVersion", func(a *api.Application) { a.SparkVersion = "latest" }},
		{"webUiUrl", func(a *api.Application) { a.WebUIURL = "https://ann:s3cret@h" }},
		{"webUiUrl", func(a *api.Application) { a.WebUIURL = "http:///path" }},
		{"webUiUrl", func(a *api.Application) { a.WebUIURL = "http://%" }},
		{"sparkVersion", func(a *api.Application) { a.SparkVersion = "3" }},
		{"sparkVersion", func(a *api.Application) { a.SparkVersion = ".5" }},
		{"sparkHome", func(a *api.Application) { a.SparkHome = "/\x00" }},
		{"user", func(a *api.Application) { a.User = "root" }},
		{"user", func(a *api.Application) { a.User = "a b" }},
		{"failoverTimeoutMs", func(a *api.Application) { a.FailoverTimeoutMs = -1 }},
		{"failoverTimeoutMs", func(a *api.Application) { a.FailoverTimeoutMs = 999 }},
		{"failoverTimeoutMs", func(a *api.Application) { a.FailoverTimeoutMs = math.MaxInt64 }},
		{"properties", func(a *api.Application) { a.Properties = many }},
	} {
		a := app("a")
		c.change(&a)
		refused(a, c.field)
	}
	for _, c := range []struct{ field, key, value string }{
		{"properties", "spark." + strings.Repeat("k", maxPropertyKey-5), "y"},
		{"properties", "spark.a\nb", "y"},
		{"properties", "spark.\xff", "y"},
		{"properties", "spark.x", "\xff"},
		{"properties", "hive.x", "y"},
		{"properties", "spark.x", "s3cret\x00"},
		{"properties", "spark.x", strings.Repeat("y", MaxSpecification)},
		{"spark.mesos.driver.failoverTimeout", "spark.mesos.driver.failoverTimeout", "0.5"},
		{"spark.mesos.driver.failoverTimeout", "spark.mesos.driver.failoverTimeout", "-1"},
		{"spark.mesos.driver.failoverTimeout", "spark.mesos.driver.failoverTimeout", "NaN"},
		{"spark.mesos.driver.failoverTimeout", "spark.mesos.driver.failoverTimeout", "1e300"},
		{"spark.mesos.secret.file", "spark.mesos.secret.file", "/etc/shadow"},
		{"spark.authenticate.secret.file", "spark.authenticate.secret.file", "/etc/shadow"},
		{"spark.mesos.principal", "spark.mesos.secret", "s3cret"},
		{"spark.mesos.coarse", "spark.mesos.coarse", "false"},
		{"spark.cores.max", "spark.cores.max", "-3"},
		{"spark.executor.memory", "spark.executor.memory", "lots"},
		{"spark.mesos.constraints", "spark.mesos.constraints", "::;"},
		{"spark.mesos.gpus.max", "spark.mesos.gpus.max", "few"},
		{"spark.shuffle.service.enabled", "spark.shuffle.service.enabled", "true"},
	} {
		refused(app("a", c.key, c.value), c.field)
	}
	if f.log.Entries() != 0 {
		t.Errorf("%d entries in the log", f.log.Entries())
	}
	_, _, err := f.Register(t.Context(), app("a", "spark.cores.max", "-3", "spark.executor.memory", "lots"), propose.Request{})
	assert.ErrorContains(t, err, "spark.cores.max")
	assert.ErrorContains(t, err, "spark.executor.memory")
}

// Tasks would wait for ever, or their executors would not start.
func TestFineGrainedModeRefusesUnsupportedSettings(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
	for key, value := range map[string]string{
		"spark.io.encryption.enabled": "true", "spark.shuffle.service.enabled": "true", "spark.executor.resource.gpu.amount": "1",
	} {
		_, _, err := f.Register(t.Context(), app("a", "spark.mesos.coarse", "false", key, value), propose.Request{})
		if err == nil || !strings.Contains(err.Error(), key+": ") || !strings.Contains(err.Error(), "spark.mesos.coarse=true") {
			t.Errorf("Register with %s = %v, want an error that names the key and suggests spark.mesos.coarse=true", key, err)
		}
	}
}

func TestRegistrationErrorsHideSecrets(t *testing.T) {
	const secret = "s3cret"
	f := newFixture(t, nil)
	for _, key := range []string{
		"spark.mesos.executor.secret.values", "spark.mesos.executor.secret.names", "spark.mesos.executor.secret.envkeys",
		"spark.mesos.secret", "spark.authenticate.secret", "spark.ssl.keyPassword",
	} {
		invalid := app("a-"+strings.ReplaceAll(key, ".", "-"), key, secret+",", "spark.cores.max", "x")
		_, _, err := f.Register(t.Context(), invalid, propose.Request{})
		if err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("Register with a secret in %s = %v, want an error without the secret", key, err)
		}
	}
}

func TestUnsetApplicationFieldsGetDefaults(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Users = []string{"ann"}; c.FailoverTimeout = time.Hour })
	for _, c := range []struct {
		name    string
		change  func(*api.Application)
		user    string
		home    string
		timeout time.Duration
	}{
		{"nothing said", func(*api.Application) {}, "spark", "/opt/cluster-spark", time.Hour},
		{"all said", func(a *api.Application) { a.User, a.SparkHome, a.FailoverTimeoutMs = "ann", "/mine", 60_000 }, "ann", "/mine", time.Minute},
		{"an image", func(a *api.Application) { a.Properties["spark.mesos.executor.docker.image"] = "spark:3.5" }, "spark", ImageSparkHome, time.Hour},
		{"a property", func(a *api.Application) { a.Properties["spark.mesos.driver.failoverTimeout"] = "90.5" }, "spark", "/opt/cluster-spark", 90500 * time.Millisecond},
		{"Spark's own default", func(a *api.Application) { a.Properties["spark.mesos.driver.failoverTimeout"] = "0.0" }, "spark", "/opt/cluster-spark", time.Hour},
	} {
		a := app("a")
		c.change(&a)
		s, err := f.cfg.complete(&a)
		if err != nil {
			t.Errorf("%s: applying the defaults: %v", c.name, err)
			continue
		}
		if s.user != c.user || s.failoverTimeout != c.timeout || s.backend.Context.SparkHome != c.home {
			t.Errorf("%s: user, timeout and Spark home = %q, %v, %q, want %q, %v, %q",
				c.name, s.user, s.failoverTimeout, s.backend.Context.SparkHome, c.user, c.timeout, c.home)
		}
	}
}

// Other bytes would make an application that runs another one, once its driver comes
// back after an upgrade.
func TestASpecificationIsTheSameBytesAsInEarlierReleases(t *testing.T) {
	a := app("id", "spark.b", "2", "spark.a", "ü<>&")
	a.User, a.WebUIURL, a.SparkHome, a.SparkVersion, a.FailoverTimeoutMs = "u", "http://w", "/h", "3.5.1", 60_000
	for want, a := range map[string]api.Application{
		`{"name":"id","driverUrl":"spark://CoarseGrainedScheduler@h:1","sparkVersion":"3.5.1","sparkHome":"/h","user":"u","webUiUrl":"http://w",` +
			`"properties":{"spark.a":"ü\u003c\u003e\u0026","spark.b":"2","spark.dynamicAllocation.enabled":"true","spark.executor.cores":"1"},` +
			`"failoverTimeout":60000000000}`: a,
		`{"name":"n","driverUrl":"d"}`: {ID: "id", Name: "n", DriverURL: "d", Properties: map[string]string{}},
	} {
		spec, err := encodeSpec(&a)
		if err != nil || string(spec) != want {
			t.Errorf("encode = %s, %v, want %s", spec, err, want)
		}
		back, err := decodeSpec(&fsm.App{ID: "id", Spec: spec})
		if err != nil || len(back.Properties) != len(a.Properties) || back.ID != "id" || back.FailoverTimeoutMs != a.FailoverTimeoutMs {
			t.Errorf(`decode = %+v, %v, want ID "id" with the properties and failover timeout of %+v`, back, err, a)
		}
	}
}

func FuzzSettle(f *testing.F) {
	f.Add("name", "spark://a@b:1", "/home", "user", "spark.cores.max", "4")
	f.Add("", "x", "\x00", "root", "spark.mesos.constraints", "a:b;c")
	cfg := Config{User: "user", FailoverTimeout: time.Minute}
	f.Fuzz(func(t *testing.T, name, url, home, user, key, value string) {
		a := api.Application{Name: name, DriverURL: url, SparkHome: home, User: user, Properties: map[string]string{key: value}}
		s, err := cfg.complete(&a)
		var invalid *InvalidError
		if err != nil && !errors.As(err, &invalid) {
			t.Fatalf("complete = %v, want nil or an InvalidError", err)
		}
		if err != nil {
			return
		}
		spec, err := encodeSpec(&a)
		if err != nil {
			return
		}
		back, err := decodeSpec(&fsm.App{Spec: spec})
		if err != nil || back.Name != a.Name || back.Properties[key] != value {
			t.Fatalf("decode = %+v, %v, want name %q and property %q=%q", back, err, a.Name, key, value)
		}
		if s.failoverTimeout < MinFailoverTimeout {
			t.Fatalf("failover timeout = %v, want at least %v", s.failoverTimeout, MinFailoverTimeout)
		}
	})
}

func TestExecutorsOfBothModesGetTheHomeOfTheirUser(t *testing.T) {
	me, err := user.Current()
	assert.NoError(t, err)
	f := newFixture(t, nil)
	a := app("")
	a.SparkHome = t.TempDir()
	assert.NoError(t, os.Mkdir(filepath.Join(a.SparkHome, "bin"), 0o755))
	assert.NoError(t, os.WriteFile(filepath.Join(a.SparkHome, "bin/spark-class"), []byte("#!/bin/sh\nprintenv HOME\n"), 0o755))
	spec, err := f.cfg.complete(&a)
	assert.NoError(t, err)
	spec.backend.Context.TaskExecutor = []byte("the jar")
	settings, err := backend.ParseSettings(spec.backend.Context)
	assert.NoError(t, err)
	coarse, err := settings.Command(backend.ExecutorSpec{AppID: "app", ExecutorID: "0", Host: "h", Cores: 1, Prepare: ":;"})
	assert.NoError(t, err)
	fine, err := settings.AgentExecutor(backend.AgentExecutorSpec{AppID: "app", ExecutorID: "agent", Host: "h"})
	assert.NoError(t, err)
	for mode, line := range map[string]string{"coarse": coarse.GetValue(), "fine": fine.Command.GetValue()} {
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", line)
		cmd.Dir, cmd.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
		out, _ := cmd.CombinedOutput() // the output says more than the exit status
		assert.Equal(t, "HOME of a "+mode+"-grained executor", string(out), me.HomeDir+"\n")
	}
}

func TestSettingsThatOnlyResembleUnsupportedOnesAreAccepted(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
	a := app("a", "spark.shuffle.service.enabled", "true")
	a.WebUIURL = "https://h:4040"
	f.register(a)
	f.register(app("b", "spark.mesos.coarse", "false", "spark.executor.resource.gpu.vendor", "v"))
}
