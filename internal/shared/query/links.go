package query

import (
	"cmp"
	"encoding/json"
	"net/url"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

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
