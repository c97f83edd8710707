package zkmigrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// maxResponseBytes limits how much of a master's list of frameworks is read.
	maxResponseBytes = 64 << 20
	maxRedirects     = 10
)

// ErrCredentials means that a master has responded with status 401 or 403.
var ErrCredentials = errors.New("it needs the credentials of a principal that may view the framework")

// Framework is what a Mesos master knows about a framework.
type Framework struct {
	// Listed is false if the master does not know the framework, has removed it, or hides it. The fields after Removed
	// are then empty.
	Listed    bool
	Removed   bool // the master lists it as completed
	Connected bool // a scheduler is connected
	Principal string
	User      string
	Roles     []string
	Tasks     []Task
}

// Task is a task that a master lists for a framework.
type Task struct {
	ID    string `json:"id"`
	State string `json:"state"`
}

// AskMesos returns a function for Options.Mesos that asks the masters in turn, until one responds. Each master is
// host:port or a URL, and a standby master redirects to the leader. credentials may be nil. If all masters fail and one
// has rejected the credentials, only that error is returned.
func AskMesos(client *http.Client, credentials *mesosutil.Credentials, masters ...string) func(context.Context, string) (Framework, error) {
	redirectingClient := *client
	redirectingClient.CheckRedirect = keepCredentials
	return func(ctx context.Context, frameworkID string) (Framework, error) {
		errs := []error{errors.New("no Mesos master responded")}
		for _, m := range masters {
			f, err := askMaster(ctx, &redirectingClient, credentials, m, frameworkID)
			if err == nil {
				return f, nil
			}
			errs = append(errs, fmt.Errorf("%s: %w", m, err))
		}
		if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, ErrCredentials) }); i >= 0 {
			return Framework{}, errs[i]
		}
		return Framework{}, errors.Join(errs...)
	}
}

// keepCredentials is an http.Client.CheckRedirect that passes the credentials on to the leading master, unless that
// would send them without TLS after a request with TLS. By itself, net/http drops them when the host changes.
func keepCredentials(next *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects {
		return errors.New("the masters keep redirecting; try again when they have elected a leader")
	}
	previous := via[len(via)-1]
	if principal, secret, ok := previous.BasicAuth(); ok {
		if previous.URL.Scheme == "https" && next.URL.Scheme != "https" {
			return errors.New("the master redirects to an address without TLS, which would expose the secret")
		}
		next.SetBasicAuth(principal, secret)
	}
	return nil
}

// askMaster asks one master about a framework.
func askMaster(ctx context.Context, client *http.Client, credentials *mesosutil.Credentials, master, frameworkID string) (Framework, error) {
	if !strings.Contains(master, "://") {
		master = "http://" + master
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, master+"/master/frameworks", nil)
	if err != nil {
		return Framework{}, err
	}
	if credentials.Secret() != "" {
		req.SetBasicAuth(credentials.Principal(), credentials.Secret())
	}
	reply, err := client.Do(req)
	if err != nil {
		return Framework{}, err
	}
	defer reply.Body.Close()
	switch reply.StatusCode {
	case http.StatusOK:
		return findFramework(io.LimitReader(reply.Body, maxResponseBytes), frameworkID)
	case http.StatusUnauthorized, http.StatusForbidden:
		sent := "without a secret"
		if credentials.Secret() != "" {
			sent = fmt.Sprintf("for the principal %q and its secret", credentials.Principal())
		}
		return Framework{}, fmt.Errorf("GET /master/frameworks: %s %s; %w", reply.Status, sent, ErrCredentials)
	}
	return Framework{}, fmt.Errorf("GET /master/frameworks: %s", reply.Status)
}

// findFramework looks for a framework in the response to GET /master/frameworks.
func findFramework(body io.Reader, id string) (Framework, error) {
	type entry struct {
		ID        string   `json:"id"`
		Connected *bool    `json:"connected"` // since Mesos 1.0
		Active    bool     `json:"active"`
		Principal string   `json:"principal"`
		User      string   `json:"user"`
		Role      string   `json:"role"`
		Roles     []string `json:"roles"` // replaces Role if the framework has the capability MULTI_ROLE
		Tasks     []Task   `json:"tasks"`
	}
	var state struct {
		Frameworks []entry `json:"frameworks"`
		Completed  []entry `json:"completed_frameworks"`
	}
	if err := json.NewDecoder(body).Decode(&state); err != nil {
		return Framework{}, fmt.Errorf("GET /master/frameworks: %w", err)
	}
	hasID := func(e entry) bool { return e.ID == id }
	i := slices.IndexFunc(state.Frameworks, hasID)
	if i < 0 {
		return Framework{Removed: slices.ContainsFunc(state.Completed, hasID)}, nil
	}
	e := state.Frameworks[i]
	if len(e.Roles) == 0 {
		e.Roles = []string{cmp.Or(e.Role, "*")}
	}
	connected := *cmp.Or(e.Connected, &e.Active) // older masters only say whether the framework is active
	return Framework{
		Listed: true, Connected: connected, Principal: e.Principal, User: e.User, Roles: e.Roles, Tasks: e.Tasks,
	}, nil
}
