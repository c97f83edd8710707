package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// laptop creates files in a new working directory. It returns a function that runs a command against a server that
// accepts everything, and looks for texts in the output and the requests. A text that starts with ! must be absent.
// References to uploads appear as @NAME.
func laptop(t *testing.T, files map[string]string) func(line string, wantCode int, wants ...string) {
	t.Chdir(t.TempDir())
	assert.NoError(t, os.Mkdir("conf", 0o700))
	for name, text := range files {
		assert.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	var requests testutil.LogBuffer
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintln(&requests, r.Method, r.URL.Path, string(body))
		hashes := regexp.MustCompile(`[0-9a-f]{64}`).FindAllString(string(body), -1)
		stored := api.CreateRequest{SparkProperties: map[string]string{"spark.archives": "/env.zip#env,/old.zip#conf", "spark.files": "/old"}}
		_ = json.NewEncoder(w).Encode(map[string]any{"success": true, "missing": hashes, "submission": stored})
	}))
	t.Cleanup(s.Close)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir()) // macOS ignores XDG_CONFIG_HOME
	t.Setenv("HA_DISPATCHER_SERVERS", s.URL)
	return func(line string, wantCode int, wants ...string) {
		t.Helper()
		earlier := len(requests.String())
		code, got := command(t, strings.Fields(os.ExpandEnv(line))...)
		got += regexp.MustCompile(`upload://[0-9a-f]{64}/`).ReplaceAllString(requests.String()[earlier:], "@")
		assert.Equal(t, "exit code of "+line, code, wantCode)
		for _, want := range wants {
			if text, absent := strings.CutPrefix(os.ExpandEnv(want), "!"); strings.Contains(got, text) == absent {
				t.Errorf("%s: want %s, got\n%s", line, want, got)
			}
		}
	}
}

func TestEveryCommandThatSubmitsCanUpload(t *testing.T) {
	try := laptop(t, map[string]string{"main.py": "pass", "conf/s.json": `{"schedules":[{"name":"s","cron":"@daily","appResource":"../main.py"}]}`})
	try("context add up --upload --server $HA_DISPATCHER_SERVERS", cli.ExitOK)
	try("list --context up", cli.ExitOK)
	for _, form := range []string{
		"submit %s main.py", "submit %s --command ls --files main.py", "schedule set s --cron @daily %s -- main.py", "schedule update s %s --resource main.py",
	} {
		try(fmt.Sprintf(form, "--upload"), cli.ExitOK, `"@main.py"`, "uploaded main.py (4 B)\n", "!warning", "!\r")
		try(fmt.Sprintf(form, "--context up"), cli.ExitOK, `"@main.py"`)
		try(fmt.Sprintf(form, "--context up --upload=false"), cli.ExitOK, `"$PWD/main.py"`, "!warning", "!/v1/files")
		try(fmt.Sprintf(form, ""), cli.ExitOK, `"$PWD/main.py"`, "add --upload", "!/v1/files")
	}
	try("schedule set s --cron @daily -- --upload main.py", cli.ExitOK, `"@main.py"`)
	try("schedule update s -- --upload --files conf", cli.ExitOK, `"spark.archives":"/env.zip#env,@conf.tar.gz#conf"`, `"spark.files":null`)
	try("schedule apply conf/s.json --upload", cli.ExitOK, `"@main.py"`, "PUT /v1/files")
	try("schedule apply conf/s.json --upload --dry-run", cli.ExitOK, "would upload main.py", "!PUT /v1/files")
	try("schedule apply conf/s.json --context up", cli.ExitOK, "!/v1/files")
	try("submit --upload --dry-run main.py", cli.ExitOK, "would upload main.py", "!PUT")
	try("submit --upload http://repo/main.py", cli.ExitOK, "!/v1/files")
	try("submit --upload --command ./main.py", cli.ExitOK, "list it in --files")
	try("submit --upload --command ./main.py --files main.py", cli.ExitOK, "!warning")
	try("schedule set s --cron @daily --upload --files conf main.py", cli.ExitUsage, "go after --")
	try("submit /only/on/agents.py", cli.ExitOK, "!warning")
	try("submit --upload --files typo main.py", cli.ExitFailed, "cannot upload typo", "!/v1/")
}

func TestAnExportWithAnotherClustersUploadsChangesNothing(t *testing.T) {
	try := laptop(t, map[string]string{"s.json": `{"schedules":[{"name":"s","cron":"@daily","appResource":"upload://` + strings.Repeat("a", 64) + `/main.py"}]}`})
	try("schedule apply s.json --dry-run", cli.ExitFailed, "not uploaded this version of main.py", "nothing was changed")
}

func TestFilesAreListedAndPruned(t *testing.T) {
	node := replies{
		"GET /v1/files":        `{"files":[{"sha256":"aa","size":2048,"references":3,"lost":true,"name":"main.py"},{"sha256":"bb"}]}`,
		"POST /v1/files/prune": `{"deleted":[{"size":1024},{"size":2048}]}`,
	}
	refusing, pruned := replies{"GET /v1/files": refusal, "POST /v1/files/prune": refusal}, texts{"POST /v1/files/prune"}
	checkExchanges(t, exchanges{
		"a list":          {Line: "files list", Replies: node, Says: texts{"LOST\naa 2", " 3 true\nbb 0", " 0 false\n"}, Omits: texts{"main.py"}},
		"with names":      {Line: "files list --names", Replies: node, Says: texts{"LOST NAME\n", "true main.py\n"}},
		"as JSON":         {Line: "files list --json", Replies: node, Says: texts{`"references": 3`}, Omits: texts{`"files"`}},
		"a refused list":  {Line: "files list", Replies: refusing, Code: cli.ExitFailed},
		"pruned":          {Line: "files prune", Replies: node, Changes: pruned, Says: texts{"deleted 2 files (3"}, Omits: texts{"warning"}},
		"a refused prune": {Line: "files prune", Replies: refusing, Changes: pruned, Code: cli.ExitFailed, Omits: texts{"deleted"}},
	})
}
