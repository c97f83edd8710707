package agents

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/deadlock"
)

// Capacities returns the agents that take tasks, with all that they have. It returns nil if that is unknown,
// which includes the time while agents register with a new master.
func (l *List) Capacities(ctx context.Context) (all []deadlock.Agent) {
	known, problem := l.latest(ctx)
	if known == nil || problem != nil && l.cfg.Clock().Sub(known.at) > 2*maxCacheTime {
		return nil
	}
	for i := range known.agents {
		switch a := &known.agents[i].Agent; a.State {
		case api.AgentRecovering:
			return nil
		case api.AgentActive:
			all = append(all, capacityOf(a))
		}
	}
	return all
}

func capacityOf(a *api.Agent) deadlock.Agent {
	out := deadlock.Agent{ID: a.ID, Reserved: a.Reserved}
	for _, r := range a.Resources {
		out.Total = out.Total.Plus(deadlock.RoomOf(r.Name, r.Total))
	}
	for name, text := range a.Attributes {
		out.Attributes = append(out.Attributes, attribute(name, text))
	}
	return out
}

// attribute restores the type of an attribute from its text, as Mesos does when an agent starts.
func attribute(name, text string) mesos.Attribute {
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
