package rest

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// maxNamesakes limits how many drivers of one name getAddress looks at.
const maxNamesakes = 1000

// getAddress handles GET /v1/address. Clients send their credentials to that address, so it never guesses: it finds only the
// driver of one user, and only if no other one of that user has the name.
func (x *exchange) getAddress() {
	name, user := x.r.URL.Query().Get("name"), cmp.Or(x.r.URL.Query().Get("user"), x.reader().User)
	v, ok := x.readView()
	if !ok {
		return
	}
	drivers := slices.DeleteFunc(v.Job(user, name, maxNamesakes), func(d *fsm.Driver) bool { return d.State == fsm.DriverKilling })
	switch {
	case name == "":
		x.failWith(&failure{status: http.StatusBadRequest, message: "'name' is missing"})
	case len(drivers) == 0:
		x.failWith(&failure{status: http.StatusNotFound, message: "this user has no unfinished driver with that name; " +
			"if it is another user's, name that user"})
	case len(drivers) > 1:
		x.failWith(&failure{status: http.StatusConflict, message: "several drivers have that name, such as " + drivers[0].ID + " and " +
			drivers[1].ID + "; kill all but one, and submit it with --replace in future"})
	default:
		x.replyAddress(v, drivers[0])
	}
}

// replyAddress sends the address of an unfinished driver.
func (x *exchange) replyAddress(v *fsm.View, d *fsm.Driver) {
	desc, err := x.srv.service.Description(d)
	if err != nil {
		x.failWith(err)
		return
	}
	if desc.GuessesPort() {
		x.failWith(&failure{status: http.StatusConflict, message: "the port of " + d.ID + " is unknown; submit the server by its class " +
			"alone, or set " + sparkconf.Servers[desc.MainClass].PortKey + " in its submission"})
		return
	}
	if desc.Property(sparkconf.NetworkName.Name) != "" {
		x.failWith(&failure{status: http.StatusConflict, message: d.ID + " is in a container network, so it does not have its agent's " +
			"address; use that network's service discovery"})
		return
	}
	out := api.Address{ID: d.ID, State: string(d.State)}
	if d.State == fsm.DriverRunning && !d.Unconfirmed { // since a backup, another server may have taken its place
		out.Host, out.Port = d.Current().AgentHost, desc.ServicePort()
		out.Address = out.Host
	}
	if out.Port != 0 && out.Host != "" {
		out.Address = net.JoinHostPort(out.Host, strconv.FormatUint(out.Port, 10))
		if x.sharesPort(v, d, out.Port) {
			x.failWith(&failure{status: http.StatusConflict, message: "another driver also wants " + out.Address + ", and may have it " +
				"instead of " + d.ID + "; submit the server by its class alone, and set its port to one that the agents offer"})
			return
		}
	}
	x.replyJSON(out)
}

// sharesPort reports whether another driver on d's host serves the same port. Nothing prevents that if a server has its default
// port, which it cannot reserve because agents don't offer it.
func (x *exchange) sharesPort(v *fsm.View, d *fsm.Driver, port uint64) bool {
	for other := range v.Whole().Active {
		if other.ID == d.ID || other.Current().AgentHost != d.Current().AgentHost {
			continue
		}
		desc, err := x.srv.service.Description(other)
		if err == nil && desc.ServicePort() == port && desc.Property(sparkconf.NetworkName.Name) == "" {
			return true
		}
	}
	return false
}
