package mesosapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// State says whether an agent can take tasks, and if not, why.
type State string

// The states of an agent.
const (
	Active       State = "ACTIVE"
	Deactivated  State = "DEACTIVATED" // by an operator; its tasks continue
	Draining     State = "DRAINING"    // by an operator; its tasks are being killed
	Drained      State = "DRAINED"     // it has no more tasks
	Disconnected State = "DISCONNECTED"
	Recovering   State = "RECOVERING"  // a new master is waiting for it to re-register
	Unreachable  State = "UNREACHABLE" // the master has lost contact with it, but it may return
	Gone         State = "GONE"        // permanently removed by an operator
	Down         State = "DOWN"        // the agent's machine is under maintenance
)

// Agent is what a master knows about an agent.
type Agent struct {
	ID   string // empty if Down
	Host string // empty if Unreachable or Gone
	State
	Since       time.Time // when it entered the state; zero if the master does not say
	Version     string
	Attributes  map[string]any // numbers and text
	Resources   []Resource     // only scalars
	Maintenance Window         // planned, current, or past but still in the schedule; zero if there is none
	// Refined is the part of Resources that Mesos offers only to frameworks with the capability RESERVATION_REFINEMENT.
	Refined []Resource
}

// Window is a maintenance window. A zero End means that the end is unknown.
type Window struct{ Begin, End time.Time }

// Resource is the share of an agent's resource that is reserved for one role. Role is "*" if it is unreserved.
type Resource struct {
	Name, Role  string
	Total, Used float64
}

// OpenTo reports whether a framework with this role can use the resource.
func (r *Resource) OpenTo(role string) bool {
	return r.Role == "*" || r.Role == role || strings.HasPrefix(role, r.Role+"/")
}

// Agents returns all agents that the master knows, in no particular order. It combines the master's list of agents with
// its registry. If it cannot read the registry, it returns an error along with a partial list, which lacks lost agents
// and maintenance information.
func (c *Client) Agents(ctx context.Context) ([]Agent, error) {
	master, err := c.Leader()
	if err != nil {
		return nil, err
	}
	var list struct {
		Slaves    []agentJSON
		Recovered []agentJSON `json:"recovered_slaves"`
	}
	if err := c.Call(ctx, master+"/slaves", nil, &list); err != nil {
		return nil, fmt.Errorf("the Mesos master: %w", err)
	}
	agents := make([]Agent, 0, len(list.Slaves)+len(list.Recovered))
	machines := make(map[string]machineID, len(list.Slaves)) // by agent ID
	for i := range list.Slaves {
		agents = append(agents, list.Slaves[i].toAgent())
		machines[list.Slaves[i].ID] = list.Slaves[i].machineID()
	}
	for i := range list.Recovered {
		a := list.Recovered[i].toAgent()
		a.State = Recovering
		agents = append(agents, a)
	}
	var registry registryJSON
	err = c.Call(ctx, master+"/registrar(1)/registry", nil, &registry)
	if err == nil && registry.Master == nil {
		err = errors.New("it is no longer the leader")
	}
	if err != nil {
		return agents, fmt.Errorf("the registry of the Mesos master: %w", err)
	}
	return registry.mergeInto(agents, machines), nil
}

// agentJSON is an agent as the master's /slaves endpoint lists it. Its times are in Unix seconds.
type agentJSON struct {
	ID, Hostname, Version string
	PID                   string
	Active, Deactivated   bool
	Registered            float64 `json:"registered_time"`
	Reregistered          float64 `json:"reregistered_time"`
	DrainStart            float64 `json:"estimated_drain_start_time_seconds"`
	Attributes            map[string]any
	Drain                 struct{ State State }     `json:"drain_info"`
	Unreserved            []resourceJSON            `json:"unreserved_resources_full"`
	Reserved              map[string][]resourceJSON `json:"reserved_resources_full"`
	Used                  []resourceJSON            `json:"used_resources_full"`

	// Unlike the lists above, these sums include the roles that the principal may not view.
	TotalSums map[string]any `json:"resources"`
	UsedSums  map[string]any `json:"used_resources"`
}

// resourceJSON is an element of agentJSON's lists of resources. The last entry of Reservations is the innermost
// reservation.
type resourceJSON struct {
	Name, Role   string
	Scalar       *struct{ Value float64 }
	Reservations []struct{ Role string }
	Revocable    *struct{}
}

// machineID identifies a host in a maintenance schedule. Mesos applies a window to an agent only if both fields match.
// It ignores the case of Hostname, so IDs are converted to lower case before they are compared.
type machineID struct{ Hostname, IP string }

// machineID returns the ID of the agent's machine. The IP address comes from the agent's PID, which has the form
// slave(1)@ip:port.
func (a *agentJSON) machineID() machineID {
	_, address, _ := strings.Cut(a.PID, "@")
	ip, _, _ := net.SplitHostPort(address) // empty if the agent has no valid address
	return machineID{strings.ToLower(a.Hostname), ip}
}

// toAgent converts a to an Agent whose Resources are sorted by name and role. Maintenance is left unset, because it
// comes from the registry.
func (a *agentJSON) toAgent() Agent {
	out := Agent{ID: a.ID, Host: a.Hostname, Version: a.Version, Attributes: a.Attributes, State: Disconnected}
	since := 0.0
	switch {
	case a.Drain.State == Draining, a.Drain.State == Drained:
		out.State, since = a.Drain.State, a.DrainStart
	case a.Deactivated:
		out.State = Deactivated
	case a.Active:
		out.State, since = Active, cmp.Or(a.Reregistered, a.Registered)
	}
	if since > 0 {
		out.Since = time.UnixMilli(int64(since * 1000))
	}
	out.addScalars(a.Unreserved, func(r *Resource) *float64 { return &r.Total })
	for _, reserved := range a.Reserved {
		out.addScalars(reserved, func(r *Resource) *float64 { return &r.Total })
	}
	out.addScalars(a.Used, func(r *Resource) *float64 { return &r.Used })
	slices.SortFunc(out.Resources, func(a, b Resource) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Role, b.Role)) })
	a.addHiddenUse(out.Resources)
	return out
}

// addHiddenUse increases Used in visible by the usage of the roles that the principal may not view. Such usage appears
// only in the agent's sums, so without this correction more would seem to be free than is. It assumes that those roles
// first fill their own reservations, which are hidden too.
func (a *agentJSON) addHiddenUse(visible []Resource) {
	for name, sum := range a.UsedSums {
		usedSum, _ := sum.(float64)
		total, known := a.TotalSums[name].(float64)
		if !known {
			continue
		}
		// excess is what is free according to visible, minus what is free according to the sums.
		excess := usedSum - total
		for _, r := range visible {
			if r.Name == name {
				excess += r.Total - r.Used
			}
		}
		for i := range visible {
			r := &visible[i]
			hidden := math.Round(1000*min(excess, r.Total-r.Used)) / 1000 // Mesos' quantities have three decimals
			if r.Name == name && hidden > 0 {
				r.Used += hidden
				excess -= hidden
			}
		}
	}
}

// addScalars sums scalar resources into a.Resources by name and role. field selects the quantity to increase, Total or
// Used. A resource with a refined reservation also counts toward a.Refined. Revocable resources are skipped, because
// they are only borrowed, and disappear when their owner needs them.
func (a *Agent) addScalars(resources []resourceJSON, field func(*Resource) *float64) {
	for _, r := range resources {
		if r.Scalar == nil || r.Revocable != nil {
			continue
		}
		role := cmp.Or(r.Role, "*")
		if n := len(r.Reservations); n > 0 {
			role = r.Reservations[n-1].Role
		}
		*field(findOrAddResource(&a.Resources, r.Name, role)) += r.Scalar.Value
		if len(r.Reservations) > 1 {
			*field(findOrAddResource(&a.Refined, r.Name, role)) += r.Scalar.Value
		}
	}
}

// findOrAddResource returns the element of list with the given name and role, and appends one if there is none. The
// pointer is valid until list grows again.
func findOrAddResource(list *[]Resource, name, role string) *Resource {
	i := slices.IndexFunc(*list, func(r Resource) bool { return r.Name == name && r.Role == role })
	if i < 0 {
		i = len(*list)
		*list = append(*list, Resource{Name: name, Role: role})
	}
	return &(*list)[i]
}

// Attribute restores the type of an agent's attribute from its text, as Mesos does when the agent starts: a number is a
// SCALAR, text that starts with "[" is RANGES, and anything else is TEXT.
func Attribute(name, text string) mesos.Attribute {
	if number, err := strconv.ParseFloat(text, 64); err == nil {
		return mesos.Attribute{Name: name, Type: mesos.SCALAR, Scalar: &mesos.Value_Scalar{Value: number}}
	}
	list, isRanges := strings.CutPrefix(text, "[")
	if !isRanges {
		return mesos.Attribute{Name: name, Type: mesos.TEXT, Text: &mesos.Value_Text{Value: text}}
	}
	ranges := &mesos.Value_Ranges{}
	for item := range strings.SplitSeq(list, ",") {
		var r mesos.Value_Range
		if _, err := fmt.Sscanf(item, "%d-%d", &r.Begin, &r.End); err == nil {
			ranges.Range = append(ranges.Range, r)
		}
	}
	return mesos.Attribute{Name: name, Type: mesos.RANGES, Ranges: ranges}
}
