package wording

import (
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// This file explains why a driver or an executor is not launched. The caller passes the agents through a sequence of
// placement rules, and counts how many each rule holds back. Explain turns the counts into a sentence, such as "2 of 5
// agents have rack:a; 0 of those have 4 cpus free".

// The values of api.HeldBack.Rule for the placement rules that do not concern an agent's resources or attributes.
const (
	RuleHold     = "hold"     // the agent is being held for the driver named in Needs
	RuleExcluded = "excluded" // by the application, or because executors failed there
	RuleDropped  = "dropped"  // launches did not reach the agent
	RuleLocality = "locality" // the application prefers other hosts
	RuleOffer    = "offer"    // the agent has offered nothing to this leader yet

	RuleMaintenance = "maintenance"         // the agent is about to go down for maintenance
	NoMaintenance   = "no maintenance soon" // the Needs of RuleMaintenance
)

// rulePhrases completes "N agents are ..." for some rules. The other rules are described by what the remaining agents
// have.
var rulePhrases = map[string]string{
	RuleHold: "held for ", RuleExcluded: "excluded", RuleDropped: "tried again later, because launches did not arrive",
	RuleLocality: "not preferred, and used later",
}

// Explain describes how many agents have room, and which rule holds back each of the others. fits is the number of
// agents that pass all rules, and heldBack must be in the order in which the rules apply, with RuleOffer last. largest
// describes the most free resources on any one agent, and may be empty. If some agent fits, the text leaves out the rules
// and largest.
func Explain(fits int, heldBack []api.HeldBack, largest string) api.Placement {
	out := api.Placement{Agents: fits, Fits: fits, HeldBack: heldBack}
	// Agents that have made no offer are mentioned separately, and are not part of the total.
	withoutOffer := 0
	for _, h := range heldBack {
		if h.Rule == RuleOffer {
			withoutOffer = h.Agents
		} else {
			out.Agents += h.Agents
		}
	}
	var clauses []string
	remaining, subject := out.Agents, "those" // the agents that have passed all rules so far, and how to refer to them
	for _, h := range heldBack {
		before := remaining
		remaining -= h.Agents
		switch phrase := rulePhrases[h.Rule]; {
		case h.Rule == RuleOffer: // see withoutOffer
		case phrase != "":
			clauses = append(clauses, Count(float64(h.Agents), "agent")+" "+verb(h.Agents, "is", "are")+" "+phrase+h.Needs)
			subject = "the others"
		case before == out.Agents: // no agent has been held back yet
			clauses = append(clauses, fmt.Sprintf("%d of %d agents %s %s", remaining, before, verb(remaining, "has", "have"), h.Needs))
		default:
			clauses = append(clauses, fmt.Sprintf("%d of %s %s %s", remaining, subject, verb(remaining, "has", "have"), h.Needs))
			subject = "those"
		}
	}
	if fits > 0 {
		clauses = []string{fmt.Sprintf("%d of %d agents %s room", fits, out.Agents, verb(fits, "has", "have"))}
	}
	if withoutOffer > 0 {
		clauses = append(clauses, Count(float64(withoutOffer), "agent")+" "+verb(withoutOffer, "has", "have")+
			" offered nothing to this leader yet")
	}
	if largest != "" && fits == 0 {
		clauses = append(clauses, "largest free: "+largest)
	}
	out.Reason = strings.Join(clauses, "; ")
	return out
}

// verb returns the form of a verb that agrees with the count n.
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

// NoOffer returns the reason to give while no agent has made an offer to a framework with this role.
func NoOffer(role string) string {
	if role == "" || role == "*" {
		return "Mesos has offered no agent yet"
	}
	return "Mesos has offered no agent yet to the role '" + role + "'"
}
