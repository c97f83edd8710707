//go:build linux && !portable

package shuffle_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

func TestValuesThatSparkTakesWork(t *testing.T) {
	for _, value := range []string{"-1", "0"} {
		pairs := ""
		for _, key := range []string{"shuffle.io.receiveBuffer", "shuffle.io.sendBuffer", "shuffle.io.connectionTimeout", "network.timeout",
			"network.auth.rpcTimeout", "shuffle.sasl.timeout", "shuffle.service.index.cache.size", "shuffle.maxChunksBeingTransferred"} {
			pairs += " spark." + key + "=" + value
		}
		s, _ := startWithSettings(t, pairs)
		wantBlocksServed(t, dial(t, s, nil))
	}
}

func TestMisspeltKeysGetAWarning(t *testing.T) {
	cfg, err := shuffle.FromProperties(settings(`spark.shuffle.service.alloweddir=/a spark.shufle.service.tls.required=true spark.shuffle.service.nonsense=1
		spark.shuffle.service.enabled=true spark.shuffle.service.db.backend=ROCKSDB spark.shuffle.service.removeShuffle=true spark.mine=1`))
	want := []string{
		"unknown property spark.shuffle.service.alloweddir; did you mean spark.shuffle.service.allowedDirs?",
		"unknown property spark.shuffle.service.nonsense; check the spelling",
		"unknown property spark.shufle.service.tls.required; did you mean spark.shuffle.service.tls.required?",
	}
	if err != nil || !slices.Equal(cfg.Warnings, want) {
		t.Errorf("got %q and %v, want %q", cfg.Warnings, err, want)
	}
}

func TestAllowedDirsMayBeSymbolicLinks(t *testing.T) {
	root := t.TempDir()
	if err := errors.Join(os.Mkdir(root+"/disk", 0o755), os.Symlink(root+"/disk", root+"/a"), os.Symlink("later", root+"/b")); err != nil {
		t.Fatal(err)
	}
	s, _ := startWithSettings(t, "spark.shuffle.service.allowedDirs="+root+"/a/,"+root+"/b/spark")
	c := dial(t, s, nil)
	for name, want := range map[string]bool{"disk/x": true, "a/y": true, "later/spark/x": true, "later/x": false} {
		dir := filepath.Join(root, name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if _, err := c.RPC(shufflewire.RegisterExecutor{AppID: "app", ExecID: name, LocalDirs: []string{dir}, SubDirs: 1}); (err == nil) != want {
			t.Errorf("registering %s: got %v, want success to be %v", name, err, want)
		}
	}
}

func TestInvalidNumbersAreRefused(t *testing.T) {
	for pair, want := range map[string]string{
		"spark.shuffle.service.openFiles=0":            "from 1 to",
		"spark.shuffle.service.maxOpenChunks=0":        "a whole number from 1",
		"spark.shuffle.maxChunksBeingTransferred=many": "a whole number",
		"spark.shuffle.service.requestMemory=0":        "a positive whole number",
		"spark.shuffle.io.sendBuffer=0parsecs":         "one of the units",
	} {
		_, err := shuffle.FromProperties(settings(pair))
		assert.ErrorContains(t, err, want)
	}
}

func TestSecretsComeFromTheirFiles(t *testing.T) {
	t.Setenv("_SPARK_AUTH_SECRET", "")
	dir := t.TempDir()
	write := func(name, text string, age time.Duration) {
		at := time.Now().Add(-age)
		assert.NoError(t, errors.Join(os.WriteFile(dir+name, []byte(text), 0o600), os.Chtimes(dir+name, at, at)))
	}
	pairs := "spark.authenticate=true spark.authenticate.secret.file=" + dir + "/shared spark.shuffle.service.secretsFile=" + dir + "/apps"
	_, err := shuffle.FromProperties(settings(pairs))
	assert.ErrorContains(t, err, "spark.authenticate.secret.file")
	write("/shared", "abc", 0)
	write("/apps", "app one\n", 2*time.Hour)
	cfg := assert.Must(shuffle.FromProperties(settings(pairs)))
	secretOf := func(app string) string {
		secret, _ := cfg.Auth.Secrets(app)
		return secret
	}
	assert.Equal(t, "the shared secret, in Base64", secretOf("other"), "YWJj")
	assert.Equal(t, "an application's own", secretOf("app"), "one")
	write("/apps", "app two\n", time.Hour)
	assert.Equal(t, "after a change of the same size", secretOf("app"), "two")
	cfg = assert.Must(shuffle.FromProperties(settings(pairs + " spark.authenticate.secret=direct")))
	assert.Equal(t, "the secret that takes precedence", secretOf("other"), "direct")
}

func TestAnUnusableSecretsFileIsLoggedOnceEachTime(t *testing.T) {
	t.Setenv("_SPARK_AUTH_SECRET", "")
	var log testutil.LogBuffer
	path := t.TempDir() + "/apps"
	assert.NoError(t, os.WriteFile(path, []byte("app one\n"), 0o600))
	cfg := assert.Must(shuffle.FromProperties(settings("spark.authenticate=true spark.shuffle.service.secretsFile=" + path)))
	cfg.Addr, cfg.Log = "127.0.0.1:0", slog.New(slog.NewTextHandler(&log, nil))
	start(t, func(c *shuffle.Config) { *c = cfg })
	for _, step := range []struct {
		content, secret string
		errors          int
	}{{"hunter2\n", "one", 1}, {"hunter2\n", "one", 1}, {"app two\n", "two", 1}, {"hunter2\n", "two", 2}} {
		assert.NoError(t, os.WriteFile(path, []byte(step.content), 0o600))
		secret, _ := cfg.Auth.Secrets("app")
		assert.Equal(t, "the secret", secret, step.secret)
		assert.Equal(t, "the errors in the log", strings.Count(log.String(), "earlier secrets stay valid"), step.errors)
	}
	assert.NotContains(t, log.String(), "hunter2")
}

func TestRestoredSecretsFileIsReadAgain(t *testing.T) {
	t.Setenv("_SPARK_AUTH_SECRET", "")
	path, old := t.TempDir()+"/apps", time.Now().Add(-time.Hour)
	assert.NoError(t, errors.Join(os.WriteFile(path, []byte("app one\n"), 0o600), os.Chtimes(path, old, old)))
	cfg := assert.Must(shuffle.FromProperties(settings("spark.authenticate=true spark.shuffle.service.secretsFile=" + path)))

	recent := time.Now().Add(time.Hour) // stays too recent to be trusted, however slow the machine is
	assert.NoError(t, os.Rename(path, path+".old"))
	assert.NoError(t, errors.Join(os.WriteFile(path, []byte("app two\n"), 0o600), os.Chtimes(path, recent, recent)))
	secret, _ := cfg.Auth.Secrets("app")
	assert.Equal(t, "the secret in the new file", secret, "two")

	assert.NoError(t, os.Rename(path+".old", path))
	secret, _ = cfg.Auth.Secrets("app")
	assert.Equal(t, "the secret after the old file was moved back", secret, "one")

	assert.NoError(t, errors.Join(os.WriteFile(path+".new", []byte("app six\n"), 0o600), os.Chtimes(path+".new", old, old)))
	assert.NoError(t, os.Rename(path+".new", path))
	secret, _ = cfg.Auth.Secrets("app")
	assert.Equal(t, "the secret in another file of the same size and time", secret, "six")
}
