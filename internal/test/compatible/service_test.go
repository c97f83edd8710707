package compatible

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// The ledger of the last release stands for any service. It is built with the library of that release, and with today's.
func TestRealCompatibleService(t *testing.T) {
	t.Parallel()
	release := lastRelease(t)
	upgraded, err := upgradedExamples(t, released.Edits(t, "example"))
	assert.NoError(t, err)
	old, current := release.buildLedger(t), upgraded.buildLedger(t)

	t.Run("commands", func(t *testing.T) {
		before, shown := old.commands(t), release.words(t, `-?[a-z][a-z-]*`)
		maps.DeleteFunc(before, func(name, _ string) bool {
			return slices.ContainsFunc(strings.Fields(name), func(word string) bool { return !shown[word] })
		})
		compare(t, "service", before, current.commands(t), "-data-dir", "cluster status", "cluster status -wait")
	})

	var before, now surface
	t.Run("old nodes", func(t *testing.T) { before = old.serve(t, current) })
	t.Run("old clients", func(t *testing.T) { now = current.serve(t, old) })
	if before == nil || now == nil {
		return
	}
	t.Run("metrics", func(t *testing.T) {
		shown := release.words(t, `\w+`)
		maps.DeleteFunc(before, func(name, _ string) bool { return !shown[name] && !shown[metricPrefix.ReplaceAllString(name, "")] })
		compare(t, "service-metric", before, now, "ha_dispatcher_raftstore_timers", "ha_dispatcher_raftstore_outbox_failing_keys")
	})
}

// ledger has the paths of two programs.
type ledger struct{ service, client string }

func (r tree) buildLedger(t *testing.T) ledger {
	t.Helper()
	client, err := os.ReadFile("testdata/client/main.go")
	assert.NoError(t, err)
	r.write(t, "examples/library/client/main.go", string(client))
	dir := t.TempDir()
	_, err = r.goTool(t, "build", "-ldflags=-s -w", "-o", dir, "./examples/library/ledger", "./examples/library/client")
	assert.NoError(t, err)
	return ledger{filepath.Join(dir, "ledger"), filepath.Join(dir, "client")}
}

var (
	verbInHelp = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*)`)
	flagInHelp = regexp.MustCompile(`(?m)^  (-[a-z-]+).*\n(?:    .*\n)*`)
)

// commands returns the service's flags and commands, with their defaults.
func (l ledger) commands(t *testing.T) surface {
	s := surface{}
	read := func(command string) string {
		out, _ := fixture.Command(t.Context(), l.service, strings.Fields(command+" -h")...).CombinedOutput() // its exit code is no promise
		for _, entry := range flagInHelp.FindAllStringSubmatch(string(out), -1) {
			s[strings.TrimSpace(command+" "+entry[1])] = plainDefault.FindString(strings.TrimSpace(entry[0]))
		}
		return string(out)
	}
	read("")
	for _, verb := range captures(verbInHelp, read("cluster")) {
		s["cluster "+verb] = ""
		read("cluster " + verb)
	}
	return s
}

const adminToken = "0123456789abcdef"

// serve starts three nodes, calls them with the client and the admin commands of another build, and returns their metrics.
func (l ledger) serve(t *testing.T, caller ledger) surface {
	dir := tree(t.TempDir())
	assert.NoError(t, os.WriteFile(dir.path("tokens"), []byte("admin:"+adminToken+"\n"), 0o600))
	webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(webhook.Close)
	peers := fmt.Sprintf("n1=%s,n2=%s,n3=%s", netutil.ReserveAddr(t), netutil.ReserveAddr(t), netutil.ReserveAddr(t))
	var urls []string
	for _, id := range []string{"n1", "n2", "n3"} {
		address := netutil.ReserveAddr(t)
		urls = append(urls, "http://"+address)
		dir.start(t, l.service, "-node-id", id, "-data-dir", id, "-peers", peers, "-http-addr", address, "-token-file", "tokens",
			"-webhook", webhook.URL, "-backup-dir", id+"-backups")
	}
	servers := strings.Join(urls, ",")
	run := func(program string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cmd := fixture.Command(ctx, program, args...)
		cmd.Dir = string(dir)
		out, err := output(cmd)
		assert.NoError(t, err)
		return out
	}
	operate := func(command string) string {
		t.Helper()
		return run(caller.service, strings.Fields("cluster "+command+" -server "+servers+" -token-file tokens -wait 1m")...)
	}

	for _, url := range urls {
		testutil.WaitUntil(t, url+" to be ready", func() bool { _, err := get(t, url+"/readyz"); return err == nil })
	}
	assert.Contains(t, operate("status"), "n1", "n2", "n3")
	operate("backup empty")
	assert.Equal(t, "what the client prints", run(caller.client, servers),
		"with a key: 700\nwith a key: 700\nrejected: true\nbookings: 1\nwatched: 705\n")
	metrics := surface{}
	for _, url := range urls {
		maps.Copy(metrics, scrape(assert.Must(get(t, url+"/metrics"))))
	}
	operate("verify")
	operate("transfer n2")
	operate("backup full")
	assert.Contains(t, run(caller.service, "cluster", "state", "full"), `"Available": 705`)
	operate("purge -yes")
	operate("remove n3")
	servers = urls[1]
	assert.NotContains(t, operate("status -json"), `"n3"`)
	restore := "restore -yes empty"
	if _, asks := caller.commands(t)["cluster restore -allow-unpaused"]; asks { // the nodes are those of 0.9.0
		restore += " -allow-unpaused"
	}
	operate(restore)
	testutil.WaitUntil(t, "the restore to empty the account", func() bool {
		account, _ := get(t, urls[0]+"/accounts/alice")
		return strings.Contains(account, `"Available":0`)
	})
	return metrics
}

// start runs a program until the test ends.
func (r tree) start(t *testing.T, program string, args ...string) {
	var log testutil.LogBuffer
	cmd := r.command(t, ".", program, args...)
	cmd.Stderr = &log
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test has killed it
		if t.Failed() {
			t.Logf("the log of %s:\n%s", cmd, log.String())
		}
	})
}

// get returns an error unless the status is 200.
func get(t *testing.T, url string) (string, error) {
	request := assert.Must(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))
	request.Header.Set("Authorization", "Bearer "+adminToken)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %s", url, response.Status, body)
	}
	return string(body), err
}

var (
	metricPrefix = regexp.MustCompile(`^ha_dispatcher_raftstore_(outbox_)?`)
	// metricFamily matches the type of a metric, and its first series.
	metricFamily = regexp.MustCompile(`(?m)^# TYPE (ha_dispatcher_\w+) (\w+)\n(.*)`)
	labelName    = regexp.MustCompile(`[{,](\w+)="`)
)

// scrape reads the response of /metrics.
func scrape(text string) surface {
	s := surface{}
	for _, family := range metricFamily.FindAllStringSubmatch(text, -1) {
		s[family[1]] = fmt.Sprint(family[2], " ", captures(labelName, family[3]))
	}
	return s
}
