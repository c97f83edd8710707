// Package frameworklist describes the frameworks that a Mesos master lists. It also lets the engine look at them before
// a scheduler client subscribes.
package frameworklist

// Call is the request for the master's /api/v1. Unlike /frameworks, it leaves out the tasks.
const Call = `{"type":"GET_FRAMEWORKS"}`

// Reply is the master's response to Call. Mesos silently leaves out the frameworks that the caller may not view.
type Reply struct {
	List struct{ Frameworks []Framework } `json:"get_frameworks"`
}

// Framework is what a master knows about a framework.
type Framework struct {
	Info struct {
		ID             struct{ Value string }
		User, Hostname string
		Labels         struct{ Labels []Label }
	} `json:"framework_info"`
	Connected bool
}

// Label is a label of a framework.
type Label struct{ Key, Value string }

// ByID returns the frameworks by their ids.
func (r *Reply) ByID() map[string]Framework {
	all := make(map[string]Framework, len(r.List.Frameworks))
	for _, f := range r.List.Frameworks {
		all[f.Info.ID.Value] = f
	}
	return all
}

// Label returns the last value of a label, or "".
func (f Framework) Label(key string) (value string) {
	for _, l := range f.Info.Labels.Labels {
		if l.Key == key {
			value = l.Value
		}
	}
	return value
}
