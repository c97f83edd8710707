package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"testing"
)

func TestADrillRetiresASpareAndRefusesAnyOtherCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	emptyBackup(t, "b")
	for cluster, want := range map[string]string{
		`"leader":"n1","framework":{"refusesDrivers":true}`:                   "[retire restore]",
		`"leader":"n1","framework":{"refusesDrivers":true,"master":"m:5050"}`: "[]",
		`"leader":"n1","framework":{}`:                                        "[]", // it has imported drivers
		`"leader":"n1","framework":{"refusesDrivers":true},"nodes":[{},{}]`:   "[]",
		`"framework":{"refusesDrivers":true}`:                                 "[]",
	} {
		var changes []string
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				changes = append(changes, path.Base(r.URL.Path))
			}
			fmt.Fprintf(w, `{"nodes":[{"id":"n1","rest":"http://%s"}],%s}`, r.Host, cluster)
		}))
		code, out := command(t, "cluster", "snapshot", "restore", "b", "--drill", "--server", s.URL)
		s.Close()
		if fmt.Sprint(changes) != want || (code == 0) == (want == "[]") {
			t.Errorf("%s: got the changes %v, want %s; exit code %d:\n%s", cluster, changes, want, code, out)
		}
	}
}
