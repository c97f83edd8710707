package dockerfixture

import (
	"encoding/json"
	"net/http"
	"sync"
)

// Container is the part of a request to create a container that tests look at.
type Container struct {
	Image      string
	Env        []string
	Cmd        []string
	Volumes    map[string]struct{} // anonymous ones, by their path
	HostConfig struct {
		NetworkMode  string
		Binds        []string
		PortBindings map[string][]struct{ HostPort string } // by the container's port, such as 80/tcp
	}
}

// daemon is a mock Docker daemon that claims to have every image and no container. It records the latest request to
// create a container, and then rejects the request.
type daemon struct {
	mu      sync.Mutex
	created *Container
}

// handler serves the part of the Docker Engine API that the agent's client uses.
func (d *daemon) handler() http.Handler {
	mux := http.NewServeMux()
	reply := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Api-Version", "1.41")
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		}
	}
	mux.Handle("/", reply(http.StatusNotFound, `{"message":"No such container"}`))
	mux.Handle("GET /_ping", reply(http.StatusOK, "OK"))
	mux.Handle("GET /{version}/containers/json", reply(http.StatusOK, "[]"))
	mux.Handle("GET /{version}/images/{name...}", reply(http.StatusOK, `{"ContainerConfig":{"Entrypoint":null,"Env":null}}`))
	mux.HandleFunc("POST /{version}/containers/create", func(w http.ResponseWriter, r *http.Request) {
		var c Container
		if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		d.mu.Lock()
		d.created = &c
		d.mu.Unlock()
		reply(http.StatusInternalServerError, `{"message":"the mock starts nothing"}`)(w, r)
	})
	return mux
}

// take returns and clears the latest request to create a container. It returns nil if there is none.
func (d *daemon) take() (c *Container) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, d.created = d.created, nil
	return c
}
