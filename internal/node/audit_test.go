package node_test

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

func TestDownloadsOfUploadedFilesAreInTheAuditLog(t *testing.T) {
	var log testutil.LogBuffer
	cfg := single(t)
	cfg.Logger = slog.New(logging.NewHandler(&log, slog.LevelInfo, false))
	localmesos.ForTest(t, localmesos.Options{Addr: cfg.Master})
	n := start(t, cfg)
	testutil.WaitUntil(t, "the node to be ready", func() bool {
		ready, _ := n.Ready(t.Context())
		return ready
	})
	succeed := func(method, path, body string) {
		t.Helper()
		testutil.WaitUntil(t, method+" "+path, func() bool {
			status, _ := do(t, method, n.RESTURL()+path, body)
			return status == http.StatusOK
		})
	}
	awaitLine := func(pattern string) {
		t.Helper()
		line := regexp.MustCompile(`msg=access node=n1 ` + pattern)
		testutil.WaitUntil(t, "a line with "+pattern, func() bool { return line.MatchString(log.String()) })
	}
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte("hello")))
	succeed(http.MethodPut, "/v1/files/"+hash, "hello")
	succeed(http.MethodGet, "/v1/files/"+hash, "")
	awaitLine(`action="GET /v1/files/{id}" target=` + hash + ` .* outcome=done status=200 request=\w+ kind=download\n`)

	for target, files := range map[string]int{hash: 1, "bundle": 40} {
		var refs []string
		for i := range files {
			refs = append(refs, uploadref.Ref{SHA256: hash, Name: fmt.Sprint("f", i)}.String())
		}
		withFiles := `"spark.files":"` + strings.Join(refs, ",") + `","spark.driver.cores":"0.1","spark.app.name"`
		succeed(http.MethodPost, "/v1/submissions/create", strings.Replace(create, `"spark.app.name"`, withFiles, 1))
		awaitLine(`action="GET /v1/files/{id}/fetch" target=` + target + ` user="" auth="driver driver-[\d-]+" .* outcome=done .* kind=fetch\n`)
	}
	for _, unwanted := range []string{"fetch_driver", "kind=refused_download", "kind=rejected_token"} {
		if log.Contains(unwanted) {
			t.Errorf("the log contains %q:\n%s", unwanted, log.String())
		}
	}
}
