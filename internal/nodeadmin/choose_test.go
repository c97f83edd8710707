package nodeadmin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

func TestTheBestServerOfOneClusterIsChosen(t *testing.T) {
	views := map[string]View{
		"ready": {Cluster: "A"}, "cut-off": {Cluster: "A", NotReady: "no leader"}, "without-id": {},
		"voter":   {Cluster: "A", Node: "n0", Members: viewWith(1, 1).Members},
		"foreign": {Cluster: "B", NotReady: "no leader"}, "removed": {Cluster: "B", Outside: "it was removed"},
	}
	ask := func(ctx context.Context, server string) (Status, error) {
		if server == "hung" {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return fakeStatus{views[server]}, nil
	}
	for servers, want := range map[string]string{
		"hung removed cut-off ready": "ready", "ready voter": "voter", "removed cut-off": "cut-off", "without-id ready": "without-id",
		"ready without-id foreign": "the servers belong to different clusters",
	} {
		synctest.Test(t, func(t *testing.T) {
			answers, _, err := Choose(t.Context(), strings.Fields(servers), ask)
			got := fmt.Sprint(err)
			if err == nil {
				got = answers[0].Server
			}
			if !strings.HasPrefix(got, want) {
				t.Errorf("among %s: got %q, want %q", servers, got, want)
			}
		})
	}
}
