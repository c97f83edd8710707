package query

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Applications returns an attempt's applications that are still in the state, in registration order.
func Applications(v *fsm.View, attempt *fsm.Attempt) (apps []*fsm.App) {
	v.Apps(func(a *fsm.App) bool {
		if _, ok := frameworkid.Number(attempt.FrameworkID, a.Framework.ID); ok && a.Hosted() {
			apps = append(apps, a)
		}
		return true
	})
	slices.SortFunc(apps, func(a, b *fsm.App) int { return cmp.Compare(a.Seq, b.Seq) })
	return apps
}

// CheckTaskConfirmed returns a temporary refusal if the driver of a task may run with an identity that the state has yet
// to learn after a restore, or else nil.
func CheckTaskConfirmed(v *fsm.View, taskID string) error {
	if d, found := v.Driver(fsm.DriverOfTask(taskID)); !found || !d.Unconfirmed || d.State.Terminal() {
		return nil
	}
	return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: "a backup was restored, and Mesos has not confirmed this driver yet; " +
		"try again, and if this lasts, see the leader's log"}
}

// CheckFrameworkConfirmed is Unconfirmed for a framework id that belongs to no known attempt.
func CheckFrameworkConfirmed(v *fsm.View, id string) error {
	if d, _ := v.DriverOfFramework(id); d != nil {
		return nil
	}
	for task := range frameworkid.TaskIDs(id) {
		if err := CheckTaskConfirmed(v, task); err != nil {
			return err
		}
	}
	return nil
}

// AppLinks returns the address of an application's Spark UI while it runs, and of its page in the History Server
// once it has ended. Either is "" if it is unknown.
func AppLinks(a *fsm.App, historyServer string) (ui, history string) {
	if a.Stopped || a.Over() {
		return "", HistoryLink(historyServer, a.Framework.ID)
	}
	var spec struct {
		WebUIURL   string            `json:"webUiUrl"`
		Properties map[string]string `json:"properties"`
	}
	if json.Unmarshal(a.Spec, &spec) != nil {
		return "", ""
	}
	return cmp.Or(webLink(spec.Properties[sparkconf.DriverWebUIURL.Name]), webLink(spec.WebUIURL)), ""
}

// DriverLinks is AppLinks for the latest application of a driver's latest attempt. property looks up the
// driver's properties.
func DriverLinks(v *fsm.View, d *fsm.Driver, property func(string) string, historyServer string) (ui, history string) {
	if len(d.Attempts) == 0 {
		return "", ""
	}
	a := d.Attempts[len(d.Attempts)-1]
	ended := a.EndedMs != 0 || d.FinishedMs != 0
	if apps := Applications(v, a); len(apps) > 0 {
		latest := apps[len(apps)-1]
		if ended {
			return "", HistoryLink(historyServer, latest.Framework.ID)
		}
		return AppLinks(latest, historyServer)
	}
	// The application is no longer kept, or Spark's own Mesos backend registered it directly with Mesos.
	command := property(sparkconf.DriverCommand.Name)
	switch {
	case a.Dropped || a.StartedMs == 0 || ended && command != "":
		return "", ""
	case ended:
		return "", HistoryLink(historyServer, a.FrameworkID)
	}
	return webLink(property(sparkconf.DriverWebUIURL.Name)), ""
}

// HistoryLink returns an application's page in the History Server, or "". Spark's application id is the framework id.
func HistoryLink(server, frameworkID string) string {
	if server == "" || frameworkID == "" {
		return ""
	}
	return webLink(strings.TrimRight(server, "/") + "/history/" + url.PathEscape(frameworkID))
}

// webLink returns an http or https address without its credentials, and "" for any other text.
func webLink(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return ""
	}
	u.User = nil
	if Redact(u.RawQuery) != u.RawQuery {
		u.RawQuery = ""
	}
	return u.String()
}
