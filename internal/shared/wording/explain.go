package wording

import (
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// The placement rules that do not concern an agent's resources or attributes.
const (
	RuleHold     = "hold"     // the agent is being held for the driver named in Needs
	RuleExcluded = "excluded" // by the application, or because executors failed there
	RuleDropped  = "dropped"  // launches did not reach the agent
	RuleLocality = "locality" // the application prefers other hosts
	RuleOffer    = "offer"    // the agent has offered nothing to this leader yet

	RuleMaintenance = "maintenance" // the agent is about to go down for maintenance
	NoMaintenance   = "no maintenance soon"
)

var otherwise = map[string]string{
	RuleHold: "held for ", RuleExcluded: "excluded", RuleDropped: "tried again later, because launches did not arrive",
	RuleLocality: "not preferred, and used later",
}

// Explain says how many agents have room, and which rule excludes each of the others. The rules must be in the
// order in which they apply. largest describes the most free resources on any one agent.
func Explain(fits int, heldBack []api.HeldBack, largest string) api.Placement {
	out := api.Placement{Agents: fits, Fits: fits, HeldBack: heldBack}
	silent := 0
	for _, h := range heldBack {
		if h.Rule == RuleOffer {
			silent = h.Agents
		} else {
			out.Agents += h.Agents
		}
	}
	var said []string
	left, rest := out.Agents, "those"
	for _, h := range heldBack {
		before := left
		left -= h.Agents
		switch text := otherwise[h.Rule]; {
		case h.Rule == RuleOffer:
		case text != "":
			said = append(said, Count(float64(h.Agents), "agent")+" "+verb(h.Agents, "is", "are")+" "+text+h.Needs)
			rest = "the others"
		case before == out.Agents:
			said = append(said, fmt.Sprintf("%d of %d agents %s %s", left, before, verb(left, "has", "have"), h.Needs))
		default:
			said = append(said, fmt.Sprintf("%d of %s %s %s", left, rest, verb(left, "has", "have"), h.Needs))
			rest = "those"
		}
	}
	if fits > 0 {
		said = []string{fmt.Sprintf("%d of %d agents %s room", fits, out.Agents, verb(fits, "has", "have"))}
	}
	if silent > 0 {
		said = append(said, Count(float64(silent), "agent")+" "+verb(silent, "has", "have")+" offered nothing to this leader yet")
	}
	if largest != "" && fits == 0 {
		said = append(said, "largest free: "+largest)
	}
	out.Reason = strings.Join(said, "; ")
	return out
}

func verb(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// NotSubscribed returns the reason to give while the leader is not subscribed to Mesos. err is the cause, if
// known.
func NotSubscribed(err error) string {
	if err == nil {
		return "the leader is not subscribed to Mesos"
	}
	return "the leader is not subscribed to Mesos: " + err.Error()
}

// NoOffer returns the reason to give until some agent has made an offer.
func NoOffer(role string) string {
	if role == "" || role == "*" {
		return "Mesos has offered no agent yet"
	}
	return "Mesos has offered no agent yet to the role '" + role + "'"
}
