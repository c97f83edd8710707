package testcluster_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// userFile is the contents of a file to upload.
type userFile string

// jobFile begins like a file that a node has encrypted.
var jobFile = userFile("age-encryption.org/v1\n" + strings.Repeat("confidential ", 30_000))

// jobFileHash is computed once, because tests poll with it.
var jobFileHash = jobFile.hash()

func (f userFile) hash() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(f))) }

func (f userFile) path(n *testcluster.Node) string { return filepath.Join(n.Dir, "files", f.hash()) }

func (f userFile) send(ctx context.Context, n *testcluster.Node, r io.Reader) error {
	return n.Inside().Uploads().Put(ctx, "", f.hash(), int64(len(f)), r)
}

func (f userFile) upload(c *testcluster.Cluster) {
	c.Must(f.send(c.Ctx(), c.Running()[0], strings.NewReader(string(f))))
}

func (f userFile) read(ctx context.Context, n *testcluster.Node) error {
	r, _, err := n.Inside().Uploads().Open(ctx, f.hash())
	if err != nil {
		return err
	}
	defer r.Close()
	got, err := io.ReadAll(r)
	if err == nil && userFile(got) != f {
		err = errors.New("the contents differ")
	}
	return err
}

// begin sends half of the file. finish sends the rest, or breaks off with an error.
func (f userFile) begin(c *testcluster.Cluster, n *testcluster.Node) (finish func(error) error) {
	r, w := io.Pipe()
	done, ctx := make(chan error, 1), c.Ctx()
	go func() { err := f.send(ctx, n, r); r.CloseWithError(err); done <- err }()
	_, err := io.WriteString(w, string(f[:len(f)/2]))
	c.Must(err)
	awaitStored(c, "*.partial", 1)
	return func(err error) error {
		if err == nil {
			_, err = io.WriteString(w, string(f[len(f)/2:]))
		}
		w.CloseWithError(err)
		return <-done
	}
}

func awaitStored(c *testcluster.Cluster, pattern string, want int) {
	for _, n := range c.Running() {
		c.Until(fmt.Sprintf("%s has %d of %s", n.ID, want, pattern), func() bool {
			found, _ := filepath.Glob(filepath.Join(n.Dir, "files", pattern))
			return len(found) == want
		})
	}
}

func leaderClient(t *testing.T, c *testcluster.Cluster) *client.Client {
	cl, err := client.New(client.Config{Dialer: c.Loopback, Servers: []string{c.WaitReady().Inside().RESTURL()}})
	c.Must(err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

func TestUploadSurvivesTheLeadersDeathAndIsRepaired(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		finish := jobFile.begin(c, c.Others(leader)[0])
		leader.Crash()
		c.Must(finish(nil))
		leader.Start()
		awaitStored(c, jobFileHash, 1)
		awaitStored(c, "*", 1)

		c.Must(os.WriteFile(jobFile.path(leader), make([]byte, 2*len(jobFile)), 0o600))
		if err := jobFile.read(c.Ctx(), leader); !errors.Is(err, upload.ErrMismatch) {
			t.Errorf("reading a damaged copy: %v, want a mismatch", err)
		}
		c.Must(jobFile.read(c.Ctx(), leader)) // another copy
		awaitStored(c, jobFileHash, 1)
	})
}

func TestInterruptedUploadLeavesNothingBehind(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		for _, crash := range [][]int{nil, {0}, {1, 2}} {
			c.WaitReady()
			finish, gone := jobFile.begin(c, c.Node(0)), io.ErrUnexpectedEOF
			for _, i := range crash {
				c.Node(i).Crash()
			}
			if err := finish(gone); !errors.Is(err, upload.ErrUnavailable) {
				t.Errorf("after a crash of %v: %v, want it unavailable", crash, err)
			}
			awaitStored(c, "*", 0)
			for _, i := range crash {
				c.Must(os.WriteFile(filepath.Join(c.Node(i).Dir, "files", "killed.partial"), nil, 0o600))
				c.Node(i).Start()
			}
			awaitStored(c, "*", 0)
		}
	})
}

func TestUploadNeedsAMajorityAndHealthNamesTheNodeWithoutACopy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		cl := leaderClient(t, c)
		dir := func(i int) string { return filepath.Join(c.Node(i).Dir, "files") }
		c.Must(errors.Join(os.Symlink("unmounted", dir(1)), os.Symlink("unmounted", dir(2))))
		if err := jobFile.send(c.Ctx(), c.Node(0), strings.NewReader(string(jobFile))); !errors.Is(err, upload.ErrUnavailable) {
			t.Fatalf("with one disk: %v, want it unavailable", err)
		}
		c.Must(os.Remove(dir(1)))
		jobFile.upload(c)
		warning := func() string {
			cluster, err := cl.Cluster(c.Ctx())
			c.Must(err)
			return cluster.Nodes[2].Warning
		}
		c.Until("a warning", func() bool { return strings.Contains(warning(), "too few copies") })
		cluster, err := cl.Cluster(c.Ctx())
		c.Must(err)
		assert.Equal(t, "the nodes that the cluster can lose", node.ViewOf(cluster).Health().CanLose, 0)
		assert.Equal(t, "the files that the third node lacks", cluster.Nodes[2].LacksFiles, 1)
		if cluster.Nodes[2].Problem == "" {
			t.Errorf("the problem of the third node: got none in %+v, want one", cluster.Nodes[2])
		}
		c.Must(os.Remove(dir(2)))
		c.Until("no warning", func() bool { return warning() == "" })
	})
}

func TestTheOnlyHolderOfAFileIsRemovedOnlyByForce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		cl := leaderClient(t, c)
		jobFile.upload(c)
		holder := c.Others(c.WaitReady())[0]
		for _, n := range c.Others(holder) {
			dir := filepath.Dir(jobFile.path(n))
			c.Try("a lost disk", func(context.Context) error { return errors.Join(os.RemoveAll(dir), os.Symlink("unmounted", dir)) })
		}
		if _, err := cl.Remove(c.Ctx(), holder.ID); err == nil || !strings.Contains(err.Error(), "has the only copy") {
			t.Fatalf("the removal returned %v, want a refusal", err)
		}
		holder.Crash()
		if _, err := cl.Remove(c.Ctx(), holder.ID); err == nil || !strings.Contains(err.Error(), "may have the only copy") {
			t.Fatalf("while it is down, the removal returned %v, want a refusal", err)
		}
		_, err := cl.ForceRemove(c.Ctx(), holder.ID)
		c.Must(err)
	})
}

func TestUnusedFileIsDeletedByTheNextLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var ahead atomic.Int64
		c := testcluster.New(t, testcluster.Options{Tune: func(d *dispatcher.Config, _ *raftstore.Config) {
			d.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}})
		leader := c.WaitReady()
		jobFile.upload(c)
		userFile("").upload(c)
		scheduleWith(c, jobFile)
		awaitStored(c, "*", 2)
		leader.Crash()
		ahead.Store(int64(61 * time.Minute))
		awaitStored(c, "*", 1)
		awaitStored(c, jobFileHash, 1)
	})
}

func TestLaunchWaitsForTheNodeWithTheLastCopy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		keeper := c.Others(c.WaitReady())[0]
		jobFile.upload(c)
		scheduleWith(c, jobFile)
		awaitStored(c, jobFileHash, 1)
		keeper.Crash()
		var file fsm.File
		c.Until("the file is missed", func() bool {
			for _, n := range c.Running() { // repeatedly, because they repair each other
				c.Must(os.RemoveAll(jobFile.path(n)))
			}
			file, _ = c.Leader().State().View().AnyFile(jobFileHash)
			return file.Lost || file.Offline
		})
		if file.Lost {
			t.Fatalf("got %+v, want it offline", file)
		}
		backfill := dispatcher.Backfill{Schedule: "leap", Times: []time.Time{time.Now()}}
		id, err := c.WaitReady().Inside().Service().Backfill(c.Ctx(), backfill, dispatcher.Request{})
		c.Must(err)
		if err := c.WaitReady().Inside().WriteBackup(c.Ctx(), io.Discard, true); !errors.Is(err, upload.ErrUnavailable) {
			t.Errorf("a backup with files: %v, want the file unavailable", err)
		}
		c.WaitDriverState(c.Submit(c.WaitReady(), testcluster.Submission{Key: "later", Command: "true"}), fsm.DriverFinished)
		if d := c.WaitDriverState(id, fsm.DriverQueued); d.NextAttempt != 0 {
			t.Errorf("got %+v, want no attempt while a later driver has run", d)
		}
		keeper.Start() // on another port, so an attempt may be dropped before the node has announced that
		if d := c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State.Terminal() }); d.Failed() {
			t.Errorf("got %+v, want it to succeed", d)
		}
	})
}

func scheduleWith(c *testcluster.Cluster, f userFile) {
	_, err := c.WaitReady().Inside().Service().SetSchedule(c.Ctx(), "leap", dispatcher.ScheduleTimes{Cron: "0 0 29 2 *"}, launch.Submission{
		Properties: map[string]string{"spark.app.name": "leap", "spark.mesos.dispatcher.command": "true", "spark.mesos.uris": "upload://" + f.hash() + "/job"},
	}, 0, dispatcher.Request{})
	c.Must(err)
}

func TestEncryptedFilesSurviveANewKeyAndABackup(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		keys, oldKey, newKey := filepath.Join(t.TempDir(), "keys"), strings.Repeat("A", 43)+"=\n", strings.Repeat("Q", 43)+"=\n"
		c := testcluster.New(t, testcluster.Options{
			BeforeNodesStart: func(c *testcluster.Cluster) { c.Must(os.WriteFile(keys, []byte(oldKey), 0o600)) },
			Tune:             func(_ *dispatcher.Config, r *raftstore.Config) { r.EncryptionKeyFile = keys },
		})
		c.WaitReady()
		jobFile.upload(c)
		scheduleWith(c, jobFile)
		var with, without bytes.Buffer
		c.Must(leaderClient(t, c).SaveSnapshot(c.Ctx(), &with))
		c.Must(c.Node(1).Store().SaveSnapshot(c.Ctx(), &without)) // as earlier releases did by default
		awaitStored(c, jobFileHash, 1)
		stored := func() []byte { b, err := os.ReadFile(jobFile.path(c.Node(0))); c.Must(err); return b }
		before := stored()
		if bytes.Contains(slices.Concat(before, with.Bytes()), []byte("confidential")) {
			t.Error("the file or its backup is not encrypted")
		}
		_, err := raftstore.ReadArchive(bytes.NewReader(with.Bytes()), io.Discard, "", keys) // as earlier releases do
		c.Must(err)
		c.Must(os.WriteFile(keys, []byte(newKey+oldKey), 0o600))
		c.Node(0).Crash()
		c.Node(0).Start()
		c.Until("the file has the new key", func() bool { return !bytes.Equal(before, stored()) })

		for _, n := range c.Nodes() {
			n.Crash()
			c.Must(os.Remove(jobFile.path(n)))
		}
		for _, n := range c.Nodes() {
			n.Start()
		}
		cl := leaderClient(t, c)
		restore := func(b []byte) {
			c.Must(cl.RestoreSnapshot(c.Ctx(), bytes.NewReader(b)))
			resume(t, c)
		}
		lost := func() bool {
			return query.DescribeLostFile(c.Leader().State().View(), "", nil, []string{jobFileHash}) != ""
		}
		restore(without.Bytes())
		c.Until("the file is reported as lost", lost)
		backfill := dispatcher.Backfill{Schedule: "leap", Times: []time.Time{time.Now()}}
		id, err := c.WaitReady().Inside().Service().Backfill(c.Ctx(), backfill, dispatcher.Request{})
		c.Must(err)
		c.WaitDriver(id, func(d *fsm.Driver) bool { return d.Failed() && strings.Contains(d.Reason, "backup without files") })
		if err := cl.RestoreSnapshot(c.Ctx(), bytes.NewReader(with.Bytes()[:with.Len()/2])); err == nil || !lost() {
			t.Errorf("restoring half a backup: %v, want an error and no change", err)
		}
		restore(with.Bytes())
		c.Leader().Crash()
		c.Until("the file is back", func() bool { return !lost() && jobFile.read(c.Ctx(), c.Leader()) == nil })
	})
}

func TestUploadsLeaveTheLogItsDiskSpace(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Conf: map[string]string{"spark.mesos.dispatcher.upload.minFreeDisk": "200t"}})
		n := c.WaitReady()
		_, err := n.Inside().Uploads().Check(c.Ctx(), "", map[string]int64{jobFileHash: 1})
		for _, err := range []error{err, jobFile.send(c.Ctx(), n, iotest.ErrReader(errors.New("it was read")))} {
			if !errors.Is(err, upload.ErrNoSpace) {
				t.Errorf("got %v, want no room", err)
			}
		}
	})
}

func TestFileRoutesKeepUsersApartAndWithinLimits(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Conf: map[string]string{
			"spark.mesos.dispatcher.upload.maxFileSize": "8b", "spark.mesos.dispatcher.upload.maxPerUser": "10b",
		}})
		n, file := c.WaitReady().Inside(), filepath.Join(t.TempDir(), "tokens")
		tokens := map[string]string{"root": "0123456789abcdefghijklmnopqrstuv"}
		c.Must(os.WriteFile(file, []byte("root:"+tokens["root"]), 0o600))
		cfg := rest.Config{Addr: "127.0.0.1:0", Auth: rest.AuthConfig{TokenFile: file}, Uploads: n.Uploads()}
		server, err := rest.New(cfg, n.Service(), c.Logger(), prometheus.NewRegistry())
		c.Must(err)
		defer server.Close()
		for _, user := range []string{"ann", "bob"} {
			tokens[user], err = n.Service().CreateToken(c.Ctx(), &fsm.Token{Name: user, Role: "submit"}, 0)
			c.Must(err)
		}
		hash, other := userFile("hello").hash(), userFile("goodbye").hash()
		check := func(hash string, size int) string {
			return fmt.Sprintf(`{"files":[{"sha256":%q,"size":%d}]}`, hash, size)
		}
		for _, q := range []struct {
			user, method, path, body string
			status                   int
			want                     string
		}{
			{"ann", "PUT", hash, "hello", 200, hash},
			{"ann", "POST", "check", check(hash, 5), 200, "[]"},
			{"ann", "GET", "", "", 200, hash},
			{"bob", "GET", "", "", 200, "[]"},
			{"bob", "POST", "check", check(hash, 5), 200, hash},
			{"bob", "PUT", hash, "guess", 400, "do not match"},
			{"bob", "PUT", hash, "", 400, "do not match"},
			{"bob", "GET", hash, "", 404, "no such"},
			{"nobody", "GET", hash, "", 401, ""},
			{"ann", "GET", hash, "", 200, "hello"},
			{"root", "GET", hash, "", 200, "hello"},
			{"root", "GET", other, "", 404, "no such"},
			{"ann", "PUT", "name", "", 400, "SHA-256"},
			{"ann", "POST", "check", check(other, -1), 400, "negative"},
			{"ann", "POST", "check", check(other, 9), 413, "maxFileSize"},
			{"ann", "PUT", other, "goodbye", 413, "this user has 5 B"},
			{"bob", "PUT", other, "goodbye", 200, other},
			{"ann", "POST", "prune", "", 200, hash},
			{"ann", "GET", hash, "", 404, "no such"},
			{"bob", "GET", other, "", 200, "goodbye"},
			{"ann", "PUT", other, "goodbye", 200, other},
		} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(q.method, "http://localhost/v1/files/"+q.path, strings.NewReader(q.body))
			r.Header = http.Header{"Authorization": {"Bearer " + tokens[q.user]}}
			if server.ServeHTTP(w, r); w.Code != q.status || !strings.Contains(w.Body.String(), q.want) {
				t.Errorf("got %d %s, want %+v", w.Code, w.Body, q)
			}
		}
	})
}

func TestDamagedCopyIsReplacedBeforeAnybodyReadsIt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		n := c.Others(c.WaitReady())[0]
		jobFile.upload(c)
		awaitStored(c, jobFileHash, 1)
		n.Crash()
		c.Must(os.Truncate(jobFile.path(n), 100))
		n.Start()
		c.Until("the copy is whole", func() bool {
			b, err := os.ReadFile(jobFile.path(n))
			return err == nil && bytes.HasSuffix(b, []byte(jobFile))
		})
	})
}

func TestUnreadableCopyIsReplaced(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		n := c.Others(c.WaitReady())[0]
		jobFile.upload(c)
		awaitStored(c, jobFileHash, 1)
		broken := filepath.Join(n.Dir, "broken") // even root cannot read a directory
		c.Must(errors.Join(os.Symlink(t.TempDir(), broken), os.Rename(broken, jobFile.path(n))))
		c.Must(n.Inside().WriteBackup(c.Ctx(), io.Discard, true))
		c.Until("the copy is whole", func() bool {
			b, err := os.ReadFile(jobFile.path(n))
			return err == nil && bytes.HasSuffix(b, []byte(jobFile))
		})
	})
}

func TestRestoreNeedsNoRoomForFilesThatTheNodesHave(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		conf := map[string]string{}
		c := testcluster.New(t, testcluster.Options{Conf: conf})
		n := c.WaitReady()
		jobFile.upload(c)
		var backup bytes.Buffer
		c.Must(n.Inside().WriteBackup(c.Ctx(), &backup, true))
		awaitStored(c, jobFileHash, 1)
		for _, n := range c.Nodes() {
			n.Crash()
		}
		conf["spark.mesos.dispatcher.upload.minFreeDisk"] = "200t"
		for _, n := range c.Nodes() {
			n.Start()
		}
		if err := jobFile.send(c.Ctx(), c.WaitReady(), strings.NewReader(string(jobFile))); !errors.Is(err, upload.ErrNoSpace) {
			t.Fatalf("an upload: %v, want no room", err)
		}
		cl := leaderClient(t, c)
		c.Must(cl.RestoreSnapshot(c.Ctx(), bytes.NewReader(backup.Bytes())))
	})
}
