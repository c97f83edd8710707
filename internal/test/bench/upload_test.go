package bench_test

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

var uploadMB = flag.Int64("upload", 5, "size of the file in TestRealUpload, in MB")

// uploads has the measurements of all turns.
type uploads struct {
	file                           string
	size                           int64
	plain, sent, whole, all, again []float64 // in seconds
	extraMiB                       int
	elections                      uint64
}

// TestRealUpload compares an upload to three nodes with one to a single server that hashes and syncs.
func TestRealUpload(t *testing.T) {
	fixture.Require(t, func() (string, error) { return program, nil })
	u := uploads{file: filepath.Join(t.TempDir(), "app.jar"), size: *uploadMB * 1e6}
	_, err := storeFile(u.file, io.LimitReader(rand.Reader, u.size))
	assert.NoError(t, err)
	table := newTable(t, "upload")
	for range *turns { // each subtest frees its disk space
		if !t.Run("plain", u.toOneServer) || !t.Run("cluster", u.toCluster) {
			return
		}
	}
	row := func(what string, took []float64) []any {
		return []any{what, figure(median(took)), ratio(took, u.plain)}
	}
	table.publish([][]any{
		{fmt.Sprint(*uploadMB, " MB"), "seconds", "÷ plain upload"},
		{"plain upload", figure(median(u.plain)), "–"},
		row("ha-dispatcher, until it is acknowledged", u.whole),
		row("the same, without the client's hashing", u.sent),
		row("ha-dispatcher, until all three copies exist", u.all),
		row("the same file again", u.again),
		{"largest increase in a node's memory", fmt.Sprint(u.extraMiB, " MiB")},
		{"elections in all turns", u.elections},
	})
}

// storeFile writes and syncs a file, and returns its hash.
func storeFile(path string, r io.Reader) ([]byte, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	hash := sha256.New()
	_, err = io.CopyBuffer(io.MultiWriter(f, hash), r, make([]byte, 256<<10))
	return hash.Sum(nil), errors.Join(err, f.Sync(), f.Close())
}

func (u *uploads) toOneServer(t *testing.T) {
	target := filepath.Join(t.TempDir(), "copy")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sum, err := storeFile(target, r.Body)
		if err != nil {
			t.Error(err)
		}
		fmt.Fprintf(w, "%x", sum)
	}))
	defer server.Close()
	f, err := os.Open(u.file)
	assert.NoError(t, err)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, server.URL, f)
	assert.NoError(t, err)
	request.ContentLength = u.size
	settleDisk()
	began := time.Now()
	reply, err := server.Client().Do(request)
	assert.NoError(t, err)
	u.plain = append(u.plain, time.Since(began).Seconds())
	assert.NoError(t, reply.Body.Close())
}

// settleDisk finishes the writes and deletions of the previous turn, if the figures are to be published.
func settleDisk() {
	if *write != "" {
		syscall.Sync()
	}
}

func (u *uploads) toCluster(t *testing.T) {
	settleDisk()
	c := start(t, devcluster.Options{})
	cl, err := client.New(client.Config{Servers: []string{c.rest(c.leader() + len(u.whole))}})
	assert.NoError(t, err)
	defer cl.Close()
	term := func() uint64 {
		status, err := cl.Cluster(t.Context())
		assert.NoError(t, err)
		return status.Term
	}
	firstTerm, before := term(), map[int]int{}
	for _, pid := range c.pids() {
		before[pid] = memory(pid)
	}

	var hashed time.Time
	began := time.Now()
	_, err = cl.Upload(t.Context(), api.CreateRequest{AppResource: u.file}, client.UploadOptions{Progress: func(client.UploadProgress) {
		if hashed.IsZero() {
			hashed = time.Now()
		}
	}})
	assert.NoError(t, err)
	u.whole, u.sent = append(u.whole, time.Since(began).Seconds()), append(u.sent, time.Since(hashed).Seconds())
	stored, err := cl.Files(t.Context())
	assert.NoError(t, err)
	until(t, "three copies", func() bool {
		copies, _ := filepath.Glob(filepath.Join(c.dir, "*", "files", stored.Files[0].SHA256+"*"))
		return len(copies) == 3
	})
	u.all = append(u.all, time.Since(began).Seconds())

	began = time.Now()
	_, err = cl.Upload(t.Context(), api.CreateRequest{AppResource: u.file}, client.UploadOptions{})
	assert.NoError(t, err)
	u.again = append(u.again, time.Since(began).Seconds())
	for pid, was := range before {
		u.extraMiB = max(u.extraMiB, mebibytes(pid, "VmHWM")-was)
	}
	u.elections += term() - firstTerm
}
