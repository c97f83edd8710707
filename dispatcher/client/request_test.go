package client

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestCallsReportWhatTheServersHaveSaid(t *testing.T) {
	const create, run = "/v1/submissions/create", "POST a/v1/runs?generation=&name=r&replace=false&supersede=false"
	ctx, job := t.Context(), api.CreateRequest{}
	// outcome returns a result as JSON, or else the text of the error.
	outcome := func(result any, err error) string {
		if err != nil {
			return fmt.Sprintf("%v; unknown: %t", err, errors.Is(err, ErrOutcomeUnknown))
		}
		text, _ := json.Marshal(result)
		return string(text)
	}
	submit := func(key string) func(*Client) string {
		return func(c *Client) string { return outcome(c.Submit(ctx, job, key)) }
	}
	record := func(c *Client) string {
		var got json.RawMessage
		err := c.GetJSON(ctx, "/v1/admin/import/record", &got)
		return outcome(got, err)
	}
	for name, c := range map[string]struct {
		call  func(*Client) string
		steps []step
		want  string
	}{
		"a mismatched key settles an unknown outcome": {
			submit("k"), []step{uncertain("POST a" + create), refuses("POST b"+create, 422, "mismatch")}, "unknown: false",
		},
		"a replayed outage is retried": {
			submit("k"), []step{uncertain("POST a"+create, "Idempotency-Replayed", "true"), success("POST b"+create, accepted.body)}, "d-1",
		},
		"an unsupported change is tried elsewhere without a key": {
			submit(""), []step{refuses("POST a"+create, 501, "unsupported"), success("POST b"+create, accepted.body)}, "d-1",
		},
		"a refused kill is certain": {
			func(c *Client) string { return outcome(c.Kill(ctx, "d", "k")) },
			[]step{uncertain("POST a/v1/submissions/kill/d"), success("POST b/v1/submissions/kill/d", `{"message":"over"}`)},
			"over; unknown: false",
		},
		"a run passes on its requirement": {
			func(c *Client) string {
				return outcome(c.SubmitRun(ctx, job, api.NamedRun{Name: "r", RequireSameJob: true}, "k"))
			},
			[]step{refuses(strings.Replace(run, "&supersede", "&requireSameJob=true&supersede", 1), 400, "bad memory")}, "bad memory",
		},
		"a status is refused": {
			func(c *Client) string { return outcome(c.Status(ctx, "d")) },
			[]step{success("GET a/v1/submissions/status/d", `{"message":"not ready"}`)}, "not ready; unknown: false",
		},
		"a dry run of a replacement is refused": {
			func(c *Client) string { return outcome(c.DryRunReplace(ctx, job)) },
			[]step{refuses("POST a/v1/drivers/dry-run?replace=true", 400, "bad memory")}, "bad memory",
		},
		"a backfill is refused": {
			func(c *Client) string { return outcome(c.Backfill(ctx, "s", api.ScheduleBackfill{})) },
			[]step{refuses("POST a/v1/schedules/s/backfill", 409, "paused")}, "paused",
		},
		"a token is not created twice": {
			func(c *Client) string { return outcome(c.CreateToken(ctx, api.NewToken{})) }, []step{uncertain("POST a/v1/tokens")}, "unknown: true",
		},
		"tokens are listed": {
			func(c *Client) string { return outcome(c.Tokens(ctx)) }, []step{success("GET a/v1/tokens", `{"tokens":[{"name":"ci"}]}`)}, `"ci"`,
		},
		"Revoke is retried": {
			func(c *Client) string { return outcome(c.Revoke(ctx, "c/i")) },
			[]step{uncertain("DELETE a/v1/tokens/c%2Fi"), success("DELETE b/v1/tokens/c%2Fi", `{"schedules":["report"]}`)}, "report",
		},
		"a reset is not repeated": {
			func(c *Client) string { return outcome(c.ResetFramework(ctx)) },
			[]step{uncertain("POST a/v1/cluster/reset-framework")}, "unknown: true",
		},
		"a replayed response to PostJSON is whole": {
			func(c *Client) string {
				var got api.SubmissionResponse
				return outcome(&got, c.PostJSON(ctx, create, job, &got))
			},
			[]step{uncertain("POST a" + create), success("POST b"+create, accepted.body, "Idempotency-Replayed", "true")}, "d-1",
		},
		"the record is forbidden": {
			record, []step{refuses("GET a/v1/admin/import/record", 403, "denied"), refuses("GET b/v1/admin/import/record", 403, "denied")}, "denied",
		},
		"agents without a filter": {
			func(c *Client) string { return outcome(c.Agents(ctx, AgentOptions{})) }, []step{success("GET a/v1/agents", `{"role":"etl"}`)}, "etl",
		},
		"the next times": {
			func(c *Client) string { return outcome(c.ScheduleTimes(ctx, "s", 3)) },
			[]step{success("GET a/v1/schedules/s/times?limit=3", `{"times":["2026-01-01T00:00:00Z"]}`)}, "2026",
		},
		"outcomes without a period": {
			func(c *Client) string { return outcome(c.ScheduleOutcomes(ctx, "s", time.Time{}, time.Time{}, 2)) },
			[]step{refuses("GET a/v1/schedules/s/outcomes?limit=2", 404, "no schedule")}, "no schedule",
		},
		"a node that is cut off is preferred to one without data": {
			func(c *Client) string { return outcome(c.Cluster(ctx)) },
			[]step{success("GET a/v1/cluster", `{"term":77}`), success("GET b/v1/cluster", `{"problem":"no data"}`)}, `"term":77`,
		},
		"a node without data gives way to one that is cut off": {
			func(c *Client) string { return outcome(c.Cluster(ctx)) },
			[]step{success("GET a/v1/cluster", `{"problem":"no data"}`), success("GET b/v1/cluster", `{"term":77}`)}, `"term":77`,
		},
		"a later page of drivers fails": {
			func(c *Client) (text string) {
				for d, err := range c.Drivers(ctx, ListOptions{}) {
					text += outcome(d.ID, err)
				}
				return text
			},
			[]step{success("GET a/v1/drivers", `{"drivers":[{"id":"d"}],"nextCursor":"x"}`), refuses("GET a/v1/drivers?cursor=x", 400, "invalid")},
			`"d"invalid`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			client, _ := scripted(t, Config{RetryFor: -1}, c.steps...)
			assert.Contains(t, c.call(client), c.want)
		})
	}
}

func TestPostJSONDecodesAReplayedResponseIntoAnyType(t *testing.T) {
	const body = `{"id":"d-1"}`
	type withText struct {
		ID       string `json:"id"`
		Repeated string `json:"repeated,omitempty"`
	}
	type withPointer struct {
		*api.SubmissionResponse
		ID string `json:"id"`
	}
	for _, out := range []any{new(json.RawMessage), new(any), new(map[string]string), new(map[string]any), new(withText), new(withPointer)} {
		t.Run(fmt.Sprintf("%T", out), func(t *testing.T) {
			c, _ := scripted(t, Config{RetryFor: -1}, uncertain("POST a/v1/x"), success("POST b/v1/x", body, "Idempotency-Replayed", "true"))
			assert.NoError(t, c.PostJSON(t.Context(), "/v1/x", nil, out))
			assert.Equal(t, "the response", string(assert.Must(json.Marshal(out))), body)
		})
	}
}

func TestPostJSONMarksAReplayedResponseAsRepeated(t *testing.T) {
	c, _ := scripted(t, Config{}, success("POST a/v1/x", accepted.body, "Idempotency-Replayed", "true"))
	var got api.SubmissionResponse
	assert.NoError(t, c.PostJSON(t.Context(), "/v1/x", nil, &got))
	assert.Equal(t, "Repeated", got.Repeated, true)
}

func TestExcludingHostsDoesNotGiveUpTheExecutors(t *testing.T) {
	var totals api.AppTotals
	assert.NoError(t, json.Unmarshal([]byte(`{"excludedHosts":["h"]}`), &totals))
	c, s := scripted(t, Config{}, success("PUT a/v1/apps/x/totals", "{}"))
	assert.NoError(t, c.SetAppTotals(t.Context(), "x", totals))
	assert.NotContains(t, s.bodies[0], `"totals":[]`)
}

func TestOnlyReadsAreStale(t *testing.T) {
	c, _ := scripted(t, Config{Stale: true}, success("POST a/v1/submissions/kill/d", accepted.body))
	_, err := c.Kill(t.Context(), "d", "")
	assert.NoError(t, err)
}

func TestADriverWithoutASecretKeepsTheClientsToken(t *testing.T) {
	c, _ := scripted(t, Config{Token: "mine"})
	assert.Equal(t, "the token", c.ForApp(new(api.AppRegistration)).cfg.Token, "mine")
}

func TestATokenIsNotSentToDiscoveredMembersInClear(t *testing.T) {
	c, _ := scripted(t, Config{Servers: []string{"https://a"}, Token: "t"})
	c.setMembers([]string{"https://a", "http://b", "https://c", ""})
	assert.Elements(t, "the servers", c.newFailover().servers, []string{"https://a", "https://c"})
}

func TestAServerWithoutAPortCanBeLocal(t *testing.T) {
	c, _ := scripted(t, Config{Servers: []string{"localhost", "[::1]", "h"}, Token: "t"})
	assert.Elements(t, "the servers", c.servers, []string{"http://localhost:7077", "http://[::1]:7077", "https://h:7077"})
}

func TestATemporaryFailureOfDNSIsRetried(t *testing.T) {
	assert.Equal(t, "the call gives up", new(Client).isMisdirected(&net.DNSError{IsTimeout: true}), false)
}

func TestAnUpdateKeepsTheArchivesThatItDoesNotReplace(t *testing.T) {
	dir := t.TempDir()
	assert.NoError(t, os.Mkdir(filepath.Join(dir, "conf"), 0o700))
	assert.NoError(t, os.WriteFile(filepath.Join(dir, "conf", "a"), []byte("a"), 0o600))
	update := func(storedArchives string, properties map[string]*string) (map[string]*string, error) {
		c, _ := scripted(t, Config{},
			success("GET a/v1/schedules/s/definition", `{"submission":{"sparkProperties":{"spark.archives":"`+storedArchives+`"}}}`),
			success("POST a/v1/files/check", "{}"))
		properties["spark.files"] = new("conf")
		u, err := c.UploadForUpdate(t.Context(), "s", api.ScheduleUpdate{SparkProperties: properties}, UploadOptions{Dir: dir})
		return u.SparkProperties, err
	}
	got, err := update("hdfs:///old.zip", map[string]*string{"spark.x": nil})
	assert.NoError(t, err)
	assert.Contains(t, *got["spark.archives"], "hdfs:///old.zip,upload://")
	assert.Elements(t, "the keys", slices.Sorted(maps.Keys(got)), []string{"spark.archives", "spark.x"})
	got, err = update("hdfs:///old.zip", map[string]*string{"spark.archives": new("hdfs:///new.zip")})
	assert.NoError(t, err)
	assert.Contains(t, *got["spark.archives"], "hdfs:///new.zip", "upload://")
	assert.NotContains(t, *got["spark.archives"], "old.zip")
	_, err = update("ftp://u:"+redact.Mask+"@h/old.zip", map[string]*string{})
	assert.ErrorContains(t, err, "redacted secret")
}

func TestFilesWithTheSameContentsAreSentOnce(t *testing.T) {
	dir, hash := t.TempDir(), fmt.Sprintf("%x", sha256.Sum256([]byte("a")))
	for _, name := range []string{"a.jar", "b.jar"} {
		assert.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("a"), 0o600))
	}
	c, _ := scripted(t, Config{},
		success("POST a/v1/files/check", `{"missing":["`+hash+`"]}`), step{request: "PUT a/v1/files/" + hash, status: 201})
	job := api.CreateRequest{AppResource: "a.jar", SparkProperties: map[string]string{"spark.jars": "b.jar"}}
	_, err := c.Upload(t.Context(), job, UploadOptions{Dir: dir})
	assert.NoError(t, err)
}

func TestOnlyTheLimitPerFileRefusesALargeFileBeforeItIsHashed(t *testing.T) {
	for code, want := range map[string]bool{refusal.FileTooLarge.Code: true, "": false} {
		body := `{"action":"ErrorResponse","code":"` + code + `","message":"too large"}`
		c := tryingOnce(t, responding(t, http.StatusRequestEntityTooLarge, body))
		assert.Equal(t, "refused with the code "+code, c.checkSize(t.Context(), 1<<30) != nil, want)
	}
}

func TestATransferBehindAProxyStartsAtTheLeaderAndADownloadIsRepeated(t *testing.T) {
	const cluster, node = `{"leader":"n2","nodes":[{"id":"n2","rest":"http://n2"}]}`, "X-Ha-Dispatcher-Node"
	c, _ := scripted(t, Config{Servers: []string{"http://a/p", "http://b/p"}},
		success("GET a/p/v1/cluster", cluster, node, "n1"),
		success("GET b/p/v1/cluster", cluster, node, "n2"),
		step{request: "GET b/p/v1/cluster/snapshot", status: 502}, success("GET a/p/v1/cluster/snapshot", archive.body))
	var out strings.Builder
	assert.NoError(t, c.SaveSnapshot(t.Context(), &out))
	assert.Equal(t, "the archive", out.String(), "archive")
}

func TestATransferWaitsForTheAddressOfTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := scripted(t, Config{},
			success("GET a/v1/cluster", `{"leader":"n2","nodes":[{"id":"n2"}]}`),
			success("GET a/v1/cluster", ledBy("http://b").body), success("GET b/v1/cluster/snapshot", archive.body))
		assert.NoError(t, c.SaveSnapshot(t.Context(), io.Discard))
	})
}
