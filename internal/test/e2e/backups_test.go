package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
)

// backupFiles returns the files in the shared directory that match a pattern.
func (c *cluster) backupFiles(pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(c.dir, "backups", pattern))
	return found
}

// awaitNewBackup waits until node i has saved a backup that it began after the call.
func (c *cluster) awaitNewBackup(t *testing.T, i int) {
	t.Helper()
	after := "backup-" + time.Now().Add(time.Second).UTC().Format("20060102T150405Z")
	eventually(t, "a new backup", func() string {
		if all := c.backupFiles(fmt.Sprintf("backup-*-n%d-*", i+1)); len(all) == 0 || filepath.Base(all[len(all)-1]) < after {
			return fmt.Sprint("there are ", all)
		}
		return ""
	})
}

// killDuringBackup kills node i while it has a partial file.
func (c *cluster) killDuringBackup(t *testing.T, i int) (partial string) {
	t.Helper()
	pattern := fmt.Sprintf(".backup-*-n%d-*", i+1)
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if len(c.backupFiles(pattern)) == 0 {
			continue
		}
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
		if left := c.backupFiles(pattern); len(left) > 0 {
			return left[0]
		}
		c.restart(t, i)
	}
	t.Fatal("the node was never caught during a backup")
	return ""
}

// The leader dies during a backup, and later all disks are lost.
func TestTheRunbookRestoresAnAutomaticBackupWithItsSchedules(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	backups := filepath.Join(dir, "backups")
	c := start(t, devcluster.Options{DataDir: dir, NodeArgs: []string{"--backup-dir", backups, "--backup-interval", "1s", "--backup-keep", "2", "--backup-with-files"}})
	c.elsewhere = []string{"/var/backups/ha-dispatcher", backups}
	leader := c.ready(t)
	c.shell(t, "echo data > input; ha-dispatcher schedule set tick --cron '@every 1s' --upload -- --files input --command true", true)
	partial := c.killDuringBackup(t, leader)
	c.awaitNewBackup(t, (leader+1)%3)
	c.restart(t, leader)
	c.awaitNewBackup(t, leader)
	if _, err := os.Stat(partial); err == nil {
		t.Errorf("%s is still there, want it deleted after the restart", partial)
	}
	c.awaitOutput(t, "ha-dispatcher cluster health", `(latest backup: n\d: \w+ ago, .*\n){3}`)
	if out := c.shell(t, "ha-dispatcher cluster events", true); strings.Contains(out, "saved") {
		t.Errorf("want no backups in the journal, got:\n%s", out)
	}

	for i := range c.nodes() {
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
	}
	good := c.backupFiles("backup-*")
	c.shell(t, "rm -r n1 n2 n3", true)
	for i := range c.nodes() {
		c.restart(t, i)
	}
	c.ready(t)
	c.awaitOutput(t, "ha-dispatcher cluster health", "(?s)(this cluster is empty.*){3}")
	if out := c.runbook(t, "Restore a backup", 1); !strings.Contains(out, "1 included") {
		t.Errorf("want a backup with the uploaded file, got:\n%s", out)
	}
	c.shell(t, "ha-dispatcher cluster resume --yes", true)
	times := "ha-dispatcher schedule times tick"
	gap := c.awaitOutput(t, times, `(?s)(\S+) +uncertain +-\n.*succeeded`)[1]
	c.shell(t, "ha-dispatcher schedule backfill tick --from "+gap+" --to "+gap, true)
	c.awaitOutput(t, times+" --from "+gap, regexp.QuoteMeta(gap)+" +succeeded")
	c.awaitNewBackup(t, 0)
	for _, file := range good {
		c.shell(t, "ha-dispatcher cluster snapshot inspect "+file, true)
	}
}

func TestNoAutomaticBackupIsInPlainTextWhileAMemberEncrypts(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	keys := filepath.Join(dir, "keys")
	if err := os.WriteFile(keys, []byte(strings.Repeat("A", 43)+"=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := start(t, devcluster.Options{
		DataDir: dir, NodeArgs: []string{"--backup-dir", filepath.Join(dir, "backups"), "--backup-interval", "1s"},
		Place: func(k int) (string, []string) {
			if k > 0 {
				return "127.0.0.1", nil
			}
			return "127.0.0.1", []string{"sh", "-c", `exec "$@" --encryption-key-file "$0"`, keys}
		},
	})
	if c.ready(t) == 0 {
		c.shell(t, "ha-dispatcher cluster transfer n2", true)
	}
	c.awaitNewBackup(t, 0)
	c.awaitOutput(t, "ha-dispatcher cluster health && echo fine", `(warning: n[23]: .*although n1 encrypts.*no encryption key.*\n){2}fine`)

	// The backup does not say whether the member that is down encrypts now.
	if err := c.Signal(0, syscall.SIGTERM, true); err != nil {
		t.Fatal(err)
	}
	c.shell(t, "ha-dispatcher cluster snapshot restore --yes --encryption-key-file keys "+c.backupFiles("backup-*")[0], true)
	c.awaitOutput(t, "ha-dispatcher cluster health", "whether the data is encrypted on n1;")
	for _, file := range c.backupFiles("backup-*") {
		if out := c.shell(t, "ha-dispatcher cluster snapshot inspect "+file, false); !strings.Contains(out, "is encrypted") {
			t.Errorf("want %s to be encrypted, got:\n%s", file, out)
		}
	}
}

// A driver is launched after the backup, and has stopped one application by the time of the restore.
func TestAnAdoptedDriverRegistersWithItsSecretOnEachMesos(t *testing.T) {
	onEachMesos(t, adoptedDriverRegisters)
}

func adoptedDriverRegisters(t *testing.T, opts devcluster.Options) {
	const token = "first-token-0123456789"
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := t.Context(), shortDir(t)
	tokens, note := filepath.Join(dir, "tokens"), filepath.Join(dir, "secret")
	check(nil, os.WriteFile(tokens, []byte("admin:"+token+"\n"), 0o600))
	opts.NodeArgs = append(opts.NodeArgs, "--auth-tokens", tokens, jobsAsNodeUser)
	c := start(t, opts)
	c.ready(t)
	as := func(token string) *client.Client {
		cl, err := client.New(client.Config{Servers: []string{c.rest(0)}, Token: token, RetryFor: waitTimeout})
		check(cl, err)
		t.Cleanup(cl.Close)
		return cl
	}
	admin := as(token)
	check(admin.SetQuota(ctx, api.QuotaChange{Queue: "default", Paused: new(true)}))
	submitted, err := admin.Submit(ctx, api.CreateRequest{SparkProperties: map[string]string{
		"spark.app.name": "adopted", "spark.mesos.dispatcher.command": "echo $HA_DISPATCHER_DRIVER_SECRET > " + note + "; sleep 3600",
	}}, "")
	check(submitted, err)
	var backup bytes.Buffer
	check(nil, admin.SaveSnapshot(ctx, &backup))
	check(admin.SetQuota(ctx, api.QuotaChange{Queue: "default", Paused: new(false)}))
	var secret string
	eventually(t, "the driver to start", func() string {
		raw, err := os.ReadFile(note)
		if secret = strings.TrimSpace(string(raw)); secret == "" {
			return fmt.Sprint("no secret: ", err)
		}
		return ""
	})
	d, err := admin.Get(ctx, submitted.SubmissionID)
	check(d, err)
	app := api.Application{Name: "app", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:1", SparkHome: "/spark", Properties: map[string]string{
		"spark.mesos.driver.frameworkId": d.Attempts[0].FrameworkID, "spark.mesos.constraints": "rack:none",
	}}
	await := func(id, state string) {
		eventually(t, "an application of the driver that is "+state, func() string {
			if a, err := admin.App(ctx, id); err != nil || a.State != state || a.DriverID != d.ID {
				return fmt.Sprintf("%+v, %v", a, err)
			}
			return ""
		})
	}
	useApplication := func(key string) {
		a, _, err := as(secret).RegisterApp(ctx, app, key, 0)
		check(a, err)
		await(a.ID, api.AppRunning)
		check(nil, admin.StopApp(ctx, a.ID, ""))
		await(a.ID, api.AppStopped)
	}
	useApplication("before")
	eventually(t, "the restore", func() string { return text(admin.RestoreSnapshot(ctx, bytes.NewReader(backup.Bytes()))) })
	_, _, err = as(secret+"X").RegisterApp(ctx, app, "wrong", 0)
	if refused := new(client.APIError); !errors.As(err, &refused) || refused.Status != http.StatusUnauthorized {
		t.Errorf("with a wrong secret: %v, want status 401", err)
	}
	useApplication("after")
	check(admin.Kill(ctx, d.ID, ""))
}
