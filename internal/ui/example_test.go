package ui_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/ui"
)

// oneNode is a node with an empty state. Package node has the real one.
type oneNode struct{ state *fsm.State }

func (n oneNode) View(context.Context, dispatcher.Consistency) (*fsm.View, error) {
	return n.state.View(), nil
}

func (oneNode) Description(d *fsm.Driver) (*launch.Description, error) {
	return dispatcher.DecodeSpec(d.Spec)
}

func (oneNode) Cluster(context.Context) (api.Cluster, error) {
	return api.Cluster{Leader: "n1"}, nil
}
func (oneNode) Redaction() *regexp.Regexp                           { return nil }
func (oneNode) Waiting(context.Context, *fsm.Driver) *api.Placement { return nil }
func (oneNode) Reasons(context.Context, []string) map[string]string { return nil }
func (oneNode) WaitingApp(context.Context, string) *api.Placement   { return nil }
func (n oneNode) Feed() *fsm.Feed                                   { return n.state.Feed() }
func (oneNode) Status() dispatcher.LeaderStatus                     { return dispatcher.LeaderStatus{} }

func (oneNode) Impossible(context.Context, []string) (map[string]string, error) { return nil, nil }

// A node mounts the pages at the root of its web UI port.
func Example() {
	pages, err := ui.New(ui.Config{NodeID: "n1", RESTURL: "http://node-1:7077"}, oneNode{fsm.New()})
	if err != nil {
		fmt.Println(err)
		return
	}
	w := httptest.NewRecorder()
	pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	fmt.Println(w.Code, w.Header().Get("Content-Type"))
	for line := range strings.Lines(w.Body.String()) {
		if strings.Contains(line, "spark-submit --master") {
			_, command, _ := strings.Cut(line, "<code>")
			fmt.Print(command)
		}
	}
	// Output:
	// 200 text/html; charset=utf-8
	// spark-submit --master spark://node-1:7077 --deploy-mode cluster \
}
