package rest

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// checkHost refuses requests to a host name that is not one of this node's.
//
// Anybody can point a DNS name at this node and open a web page under that name.
// To a browser, page and node then have the same origin, so the page can do
// whatever the browser's user can (DNS rebinding). Only the Host header gives it
// away. Such a page has no credentials, so requests with valid ones may use any name.
func (c AuthConfig) checkHost(r *http.Request) *failure {
	name := hostName(r.Host)
	_, err := netip.ParseAddr(name)
	if name == "" || name == "localhost" || err == nil {
		return nil
	}
	if slices.ContainsFunc(c.HostNames, func(known string) bool { return hostName(known) == name }) {
		return nil
	}
	return &failure{
		status: http.StatusForbidden, outcome: notExecuted,
		message: "This node does not accept the host name '" + wording.Truncate(name) + "'. If the name is right, start the node with " +
			"'--allow-host " + wording.Truncate(name) + "', or use its IP address.",
	}
}

// hostName returns the host in a Host header in the form in which names are compared.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}
