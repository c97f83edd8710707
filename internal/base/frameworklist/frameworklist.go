// Package frameworklist reads what a Mesos master knows about a framework. It also lets the engine do so before a
// scheduler client subscribes.
package frameworklist

import (
	"context"
	"errors"
	"fmt"
	"net/url"
)

// ErrHidden means that a master has responded, but not with its frameworks. Asking again would not help.
var ErrHidden = errors.New("the Mesos master does not list its frameworks")

// ErrTemporarilyHidden is an ErrHidden that may pass: the request has failed, although the scheduler API responds.
var ErrTemporarilyHidden = fmt.Errorf("%w at the moment", ErrHidden)

// Framework is what a master knows about a framework. It is zero if the master does not know it, or hides it from the caller.
type Framework struct {
	ID, User, Hostname string
	Labels             []Label
	Connected          bool
	Recovered          bool                     // a new master knows it only from agents
	Tasks              []struct{ State string } // only from Master.Alone
}

// Label is a label of a framework.
type Label struct{ Key, Value string }

// Label returns the last value of a label, or "".
func (f Framework) Label(key string) (value string) {
	for _, l := range f.Labels {
		if l.Key == key {
			value = l.Value
		}
	}
	return value
}

// Master is a way to ask a Mesos master.
type Master struct {
	URL string
	// Call decodes the JSON at a path. It uses POST if there is a body.
	Call func(ctx context.Context, master, path string, body []byte, into any) error
}

// FromList reads the list of all frameworks, which leaves out their tasks.
func (m Master) FromList(ctx context.Context, id string) (Framework, error) {
	return m.first(ctx, func(f Framework) bool { return f.ID == id })
}

// ByLabel is like FromList, but finds a connected framework by the value of a label.
func (m Master) ByLabel(key string) Source {
	return func(ctx context.Context, value string) (Framework, error) {
		return m.first(ctx, func(f Framework) bool { return f.Connected && f.Label(key) == value })
	}
}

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

// FromDetails reads only this framework, but with its tasks.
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

// Source is Master.FromList or Master.Alone. Mesos authenticates the two separately, so either may hide what the other shows.
type Source = func(ctx context.Context, id string) (Framework, error)

// Find asks the sources in turn, until one has the framework or fails to respond.
func Find(ctx context.Context, id string, sources ...Source) (Framework, error) {
	for _, source := range sources {
		f, err := source(ctx, id)
		if f.ID != "" || (err != nil && !errors.Is(err, ErrHidden)) {
			return f, err
		}
	}
	return Framework{}, nil
}
