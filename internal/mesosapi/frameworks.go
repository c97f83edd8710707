package mesosapi

import (
	"context"
	"errors"
	"fmt"
	"net/url"
)

// This file reads what a Mesos master knows about a framework. The engine does so before a scheduler client subscribes,
// in order to find out whether another cluster owns the framework; see Hook.

// ErrFrameworkHidden means that a master has responded, but not with its frameworks. Retrying would not help, unless the error
// is also ErrFrameworkTemporarilyHidden.
var ErrFrameworkHidden = errors.New("the Mesos master does not list its frameworks")

// ErrFrameworkTemporarilyHidden is an ErrFrameworkHidden that may be transient: the request has failed at once, although the master's
// scheduler API responds.
var ErrFrameworkTemporarilyHidden = fmt.Errorf("%w at the moment", ErrFrameworkHidden)

// ErrUnanswered means that a master is up, but too busy to list its frameworks. That is no refusal, and says nothing about
// them.
var ErrUnanswered = errors.New("the Mesos master has not listed its frameworks in time")

// Framework is what a master knows about a framework. The zero value means that the master does not know the framework,
// or hides it from the caller. The field names match the JSON that FromDetails decodes.
type Framework struct {
	ID, User, Hostname string
	Labels             []Label
	Connected          bool
	Recovered          bool                     // after a master failover, the master knows it only from agents
	Tasks              []struct{ State string } // set only by Master.FromDetails
}

// Label is a Mesos label of a framework.
type Label struct{ Key, Value string }

// Label returns the value of the last label with this key, or "".
func (f Framework) Label(key string) (value string) {
	for _, l := range f.Labels {
		if l.Key == key {
			value = l.Value
		}
	}
	return value
}

// Master queries one Mesos master through the transport that Call provides.
type Master struct {
	URL string
	// Call requests path from the master at the given URL, and decodes the JSON response into the last argument. It
	// uses POST if there is a body. Unless the master is down, only ctx need limit the wait.
	Call func(ctx context.Context, master, path string, body []byte, into any) error
	// IsAsking reports whether Call is waiting for a master that is up. Any goroutine may call it. Optional.
	IsAsking func() bool
}

// FromList finds the framework with this ID in the list of all frameworks (GET_FRAMEWORKS), which leaves out their
// tasks. It is a FrameworkSource.
func (m Master) FromList(ctx context.Context, id string) (Framework, error) {
	return m.first(ctx, func(f Framework) bool { return f.ID == id })
}

// ByLabel returns a FrameworkSource that is like FromList, but finds a connected framework by the value of the label key instead
// of by its ID.
func (m Master) ByLabel(key string) FrameworkSource {
	return func(ctx context.Context, value string) (Framework, error) {
		return m.first(ctx, func(f Framework) bool { return f.Connected && f.Label(key) == value })
	}
}

// first returns the first framework in the master's list for which wanted returns true, or the zero value.
func (m Master) first(ctx context.Context, wanted func(Framework) bool) (Framework, error) {
	var reply struct {
		List struct {
			Frameworks []struct {
				Info struct {
					ID             struct{ Value string }
					User, Hostname string
					Labels         struct{ Labels []Label }
				} `json:"framework_info"`
				Connected, Recovered bool
			}
		} `json:"get_frameworks"`
	}
	err := m.Call(ctx, m.URL, "/api/v1", []byte(`{"type":"GET_FRAMEWORKS"}`), &reply)
	for _, f := range reply.List.Frameworks {
		listed := Framework{
			ID: f.Info.ID.Value, User: f.Info.User, Hostname: f.Info.Hostname, Labels: f.Info.Labels.Labels,
			Connected: f.Connected, Recovered: f.Recovered,
		}
		if wanted(listed) {
			return listed, err
		}
	}
	return Framework{}, err
}

// FromDetails reads the framework with this ID, including its tasks, from the /frameworks endpoint. It is a FrameworkSource.
func (m Master) FromDetails(ctx context.Context, id string) (Framework, error) {
	var reply struct{ Frameworks []Framework }
	err := m.Call(ctx, m.URL, "/frameworks?framework_id="+url.QueryEscape(id), nil, &reply)
	for _, f := range reply.Frameworks {
		if f.ID == id {
			return f, err
		}
	}
	return Framework{}, err
}

// FrameworkSource looks up a framework, as Master.FromList and Master.FromDetails do. Mesos authenticates their two endpoints
// separately, so either may hide what the other shows.
type FrameworkSource = func(ctx context.Context, id string) (Framework, error)

// FindFramework tries the sources in order, until one has the framework or fails with an error other than ErrFrameworkHidden. It returns
// the zero value and nil if no source shows the framework.
func FindFramework(ctx context.Context, id string, sources ...FrameworkSource) (Framework, error) {
	for _, source := range sources {
		f, err := source(ctx, id)
		if f.ID != "" || (err != nil && !errors.Is(err, ErrFrameworkHidden)) {
			return f, err
		}
	}
	return Framework{}, nil
}
