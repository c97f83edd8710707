package mesosapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file reads the files of Mesos tasks.

// PageSize is how much one Read returns at most, in bytes; Mesos returns no more.
const PageSize = 64 << 10

// maxCachedAgents limits the number of agent URLs that a FileReader caches.
const maxCachedAgents = 10_000

// TaskFile identifies a file of a task. If the task shares its executor with others, TaskID is the id of
// that executor.
type TaskFile struct{ FrameworkID, AgentID, TaskID, Name string }

// Page returns the URL of the task's sandbox in the web UI of the Mesos master at the base URL master. It relies on the
// executor of a command task having the id of the task.
func (f TaskFile) Page(master string) string {
	return strings.TrimRight(master, "/") + "/#/agents/" + url.PathEscape(f.AgentID) +
		"/frameworks/" + url.PathEscape(f.FrameworkID) + "/executors/" + url.PathEscape(f.TaskID) + "/browse"
}

// Download returns the file's download URL, given the agent's URL from an offer. It
// is valid as long as the sandbox exists.
func (f TaskFile) Download(agent *mesos.URL) string {
	host := cmp.Or(agent.Address.GetHostname(), agent.Address.GetIP())
	u := url.URL{Scheme: agent.Scheme, Host: hostPort(host, strconv.Itoa(int(agent.Address.Port))), Path: "/files/download"}
	u.RawQuery = "path=" + url.QueryEscape(f.path())
	return u.String()
}

// hostPort joins an agent's host and port. The host may be an IPv6 address with or without brackets.
func hostPort(host, port string) string { return net.JoinHostPort(strings.Trim(host, "[]"), port) }

// path returns the file's virtual path on the agent. It is valid until the agent deletes the sandbox,
// regardless of how many other sandboxes the agent has.
func (f TaskFile) path() string {
	return "/frameworks/" + f.FrameworkID + "/executors/" + f.TaskID + "/runs/latest/" + f.Name
}

// FileReader reads the files of tasks from their agents, with the operator API of Mesos. It is safe
// for concurrent use.
type FileReader struct {
	// Master returns the base URL of the leading master, for example http://h:5050, or "".
	Master func() string
	// Client defaults to http.DefaultClient.
	Client *http.Client
	// Credentials are for masters and agents that require them; may be nil.
	Credentials *mesosutil.Credentials

	mu        sync.Mutex        // guards the fields below
	operator  *Client           // nil until the first request
	agentURLs map[string]string // the URL of each agent's operator API, by agent ID
}

// Read returns up to PageSize bytes of the file, starting at offset, and the size of the file.
// It returns ErrNotFound if Mesos does not have the file. Requests time out as in Client.Call.
func (r *FileReader) Read(ctx context.Context, f TaskFile, offset int64) (data []byte, size int64, err error) {
	err = r.withAgent(ctx, f.AgentID, func(agent string) (err error) {
		data, size, err = r.readPage(ctx, agent, f, offset)
		return err
	})
	return data, size, err
}

// Modified returns when the file was last written, by the agent's clock. Its errors are those of Read.
func (r *FileReader) Modified(ctx context.Context, f TaskFile) (time.Time, error) {
	call, err := json.Marshal(map[string]any{"type": "LIST_FILES", "list_files": map[string]string{"path": path.Dir(f.path())}})
	if err != nil {
		return time.Time{}, err
	}
	var reply struct {
		ListFiles struct {
			FileInfos []struct {
				Path  string
				Mtime struct{ Nanoseconds int64 }
			} `json:"file_infos"`
		} `json:"list_files"`
	}
	if err := r.withAgent(ctx, f.AgentID, func(agent string) error { return r.operatorClient().Call(ctx, agent, call, &reply) }); err != nil {
		return time.Time{}, fmt.Errorf("agent %s: %w", f.AgentID, err)
	}
	for _, info := range reply.ListFiles.FileInfos {
		if path.Base(info.Path) == path.Base(f.Name) {
			return time.Unix(0, info.Mtime.Nanoseconds).UTC(), nil
		}
	}
	return time.Time{}, fmt.Errorf("agent %s: %w", f.AgentID, ErrNotFound)
}

// withAgent calls do with the URL of the operator API of the agent with the given ID. It tries the cached URL first. If
// that fails with anything but ErrNotFound, the URL may be out of date, so withAgent asks the master and calls do
// again.
func (r *FileReader) withAgent(ctx context.Context, id string, do func(agent string) error) (err error) {
	agent := r.cachedURL(id)
	if agent != "" {
		if err = do(agent); err == nil || errors.Is(err, ErrNotFound) {
			return err
		}
		r.cacheURL(id, "")
	}
	resolved, resolveErr := r.resolveAgent(ctx, id)
	switch {
	case resolveErr != nil:
		return resolveErr
	case resolved == agent && errors.Is(err, context.DeadlineExceeded): // don't wait for the same URL twice
		return err
	}
	r.cacheURL(id, resolved)
	return do(resolved)
}

// cachedURL returns the cached URL of an agent's API, or "".
func (r *FileReader) cachedURL(id string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.agentURLs[id]
}

// cacheURL caches agentURL for the agent with the given ID. An empty URL invalidates the entry. A full cache is
// emptied.
func (r *FileReader) cacheURL(id, agentURL string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.agentURLs == nil || len(r.agentURLs) >= maxCachedAgents {
		r.agentURLs = make(map[string]string)
	}
	r.agentURLs[id] = agentURL
}

// readPage sends one READ_FILE call to the API at agentURL. It returns the data and the size of the file.
func (r *FileReader) readPage(ctx context.Context, agentURL string, f TaskFile, offset int64) ([]byte, int64, error) {
	type readFile struct {
		Path   string `json:"path"`
		Offset int64  `json:"offset"`
		Length int64  `json:"length"`
	}
	call, err := json.Marshal(struct {
		Type     string   `json:"type"`
		ReadFile readFile `json:"read_file"`
	}{"READ_FILE", readFile{f.path(), offset, PageSize}})
	if err != nil {
		return nil, 0, err
	}
	var reply struct {
		ReadFile struct {
			Size int64
			Data []byte // base64, so that no byte is lost
		} `json:"read_file"`
	}
	if err := r.operatorClient().Call(ctx, agentURL, call, &reply); err != nil {
		return nil, 0, fmt.Errorf("agent %s: %w", f.AgentID, err)
	}
	return reply.ReadFile.Data, reply.ReadFile.Size, nil
}

// resolveAgent asks the master for the URL of an agent's API.
func (r *FileReader) resolveAgent(ctx context.Context, id string) (string, error) {
	var reply struct {
		Slaves []struct{ ID, PID, Hostname string }
	}
	master, err := r.operatorClient().Leader()
	if err != nil {
		return "", err
	}
	if err := r.operatorClient().Call(ctx, master+"/slaves?"+url.Values{"slave_id": {id}}.Encode(), nil, &reply); err != nil {
		return "", fmt.Errorf("the Mesos master: %w", err)
	}
	for _, a := range reply.Slaves {
		if a.ID != id {
			continue
		}
		// A libprocess PID has the form slave(1)@ip:port.
		process, address, _ := strings.Cut(a.PID, "@")
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return "", fmt.Errorf("agent %s has no address: %q", id, a.PID)
		}
		scheme, _, _ := strings.Cut(master, "://") // masters and agents share libprocess' TLS setting
		if scheme == "https" {
			host = cmp.Or(a.Hostname, host) // certificates rarely contain IP addresses
		}
		return scheme + "://" + hostPort(host, port) + "/" + process + "/api/v1", nil
	}
	return "", fmt.Errorf("agent %s is not registered with Mesos: %w", id, ErrNotFound)
}

// operatorClient returns the client for masters and agents, which remembers how slow they are. It follows changes
// to the fields of r.
func (r *FileReader) operatorClient() *Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.operator == nil || r.operator.HTTP != r.Client || r.operator.Credentials != r.Credentials {
		r.operator = &Client{Master: func() string { return r.Master() }, HTTP: r.Client, Credentials: r.Credentials}
	}
	return r.operator
}
