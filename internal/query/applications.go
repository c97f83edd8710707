package query

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Applications returns the hosted applications of a driver's attempt that are still in the state, in the order of their
// registration. It visits all applications.
func Applications(v *fsm.View, attempt *fsm.Attempt) (apps []*fsm.App) {
	for a := range v.Apps {
		if _, ok := frameworkid.Number(attempt.FrameworkID, a.Framework.ID); ok && a.Hosted() {
			apps = append(apps, a)
		}
	}
	slices.SortFunc(apps, func(a, b *fsm.App) int { return cmp.Compare(a.Seq, b.Seq) })
	return apps
}

// CheckTaskConfirmed returns a temporary rejection (fsm.CodeNotReady) if taskID belongs to a driver that is unconfirmed
// after a restore. Such a driver may be running an attempt that the restored state does not know yet, so its client
// should retry rather than be turned away. Otherwise, it returns nil.
func CheckTaskConfirmed(v *fsm.View, taskID string) error {
	if d, found := v.Driver(fsm.DriverOfTask(taskID)); !found || !d.Unconfirmed || d.State.Terminal() {
		return nil
	}
	return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: "a backup was restored, and Mesos has not confirmed this driver yet; " +
		"try again, and if this lasts, see the leader's log"}
}

// CheckFrameworkConfirmed is like CheckTaskConfirmed, for a framework ID. It returns nil if id belongs to a known
// attempt, and otherwise checks every task ID that id may contain.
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

// AppLinks returns the URL of an application's Spark UI while it runs, or of its page in the History Server once it has
// ended. A URL that is unknown or does not apply is "".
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

// DriverLinks is like AppLinks, for the latest application of a driver's latest attempt. property looks up the driver's
// properties.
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
	case a.Dropped || a.StartedMs == 0 || (ended && command != ""): // no Spark application is known to have run
		return "", ""
	case ended:
		return "", HistoryLink(historyServer, a.FrameworkID)
	}
	return webLink(property(sparkconf.DriverWebUIURL.Name)), ""
}

// HistoryLink returns the URL of an application's page in the History Server, or "". Spark uses the framework ID as its
// application ID.
func HistoryLink(server, frameworkID string) string {
	if server == "" || frameworkID == "" {
		return ""
	}
	return webLink(strings.TrimRight(server, "/") + "/history/" + url.PathEscape(frameworkID))
}

// webLink makes an address from a user safe to show as a link. It returns "" unless address is an http or https URL. It
// removes the credentials, and also the query if that contains a secret.
func webLink(address string) string {
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return ""
	}
	u.User = nil
	if Redact(u.RawQuery) != u.RawQuery {
		u.RawQuery = ""
	}
	return u.String()
}
