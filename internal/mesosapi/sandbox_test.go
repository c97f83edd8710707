package mesosapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// fakeMesos answers as a master, and as an agent at one address.
type fakeMesos struct {
	master string // what the master knows of its agents
	agent  string // URL of the agent's API; others do not respond
	broken bool   // the next connection to the agent
	asked  []string
}

func (m *fakeMesos) RoundTrip(r *http.Request) (*http.Response, error) {
	target := r.URL.String()
	m.asked = append(m.asked, target)
	reply := func(body string) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
	switch {
	case strings.Contains(target, "/slaves?"):
		return reply(m.master)
	case target != m.agent:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case m.broken:
		m.broken = false
		return nil, io.ErrUnexpectedEOF
	}
	var call struct {
		ReadFile struct{ Path string } `json:"read_file"`
	}
	if err := json.NewDecoder(r.Body).Decode(&call); err != nil {
		return nil, err
	}
	if call.ReadFile.Path != "/frameworks/F/executors/T/runs/latest/stdout" {
		return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
	}
	return reply(`{"type":"READ_FILE","read_file":{"size":9,"data":"Y2Fm6Q=="}}`)
}

func slaves(address string) string {
	return fmt.Sprintf(`{"slaves":[{"id":"A","pid":"slave(1)@%s","hostname":"a1.example"}]}`, address)
}

func TestFilesAreReadWhereverTheirAgentIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeMesos{master: slaves("10.0.0.1:5051"), agent: "http://10.0.0.1:5051/slave(1)/api/v1"}
		master := "http://m:5050"
		r := &FileReader{Master: func() string { return master }, Client: &http.Client{Transport: m}}
		file := TaskFile{FrameworkID: "F", AgentID: "A", TaskID: "T", Name: "stdout"}
		read := func(asked int) {
			t.Helper()
			m.asked = nil
			data, size, err := r.Read(context.Background(), file, 5)
			assert.Equal(t, "the data", string(data), "caf\xe9")
			assert.Equal(t, "the file's size", size, 9)
			assert.NoError(t, err)
			if len(m.asked) != asked {
				t.Errorf("the requests: got %v, want %d of them", m.asked, asked)
			}
		}
		read(2)
		read(1) // the address is known
		m.broken = true
		read(3) // a long file is read with many requests: one that fails must not end it
		m.master, m.agent = slaves("10.0.0.2:5051"), "http://10.0.0.2:5051/slave(1)/api/v1"
		read(3) // the agent has moved

		if _, _, err := r.Read(context.Background(), TaskFile{FrameworkID: "F", AgentID: "A", TaskID: "deleted", Name: "stdout"},
			0); !errors.Is(err, ErrNotFound) {
			t.Errorf("a deleted sandbox: %v", err)
		}
		m.agent = ""
		began := time.Now()
		_, _, err := r.Read(context.Background(), file, 0)
		assert.ErrorIs(t, "reading from a silent agent", err, context.DeadlineExceeded)
		if time.Since(began) > 10*time.Second {
			t.Errorf("the wait for a silent agent: got %v, want at most %v", time.Since(began), 10*time.Second)
		}
		m.master = `{"slaves":[]}`
		_, _, err = r.Read(context.Background(), file, 0)
		assert.ErrorIs(t, "reading from a lost agent", err, ErrNotFound)
		assert.ErrorContains(t, err, "agent A is not registered")
		master, m.master, m.agent = "https://m:5050", slaves("10.0.0.1:5051"), "https://a1.example:5051/slave(1)/api/v1"
		read(2) // certificates are for names
	})
}

// slowAgent is a Mesos whose agent takes this long for the first page of a file, and for its size.
type slowAgent struct {
	page, size time.Duration
	principal  string // of the latest request
}

func (m *slowAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	m.principal, _, _ = r.BasicAuth()
	reply := slaves("agent.test:5051")
	if r.Method == http.MethodPost {
		delay := m.size
		if strings.Contains(string(assert.Must(io.ReadAll(r.Body))), `"offset":0`) {
			delay = m.page
		}
		if !retry.Sleep(r.Context(), delay) {
			return nil, r.Context().Err()
		}
		reply = `{"read_file":{"size":2,"data":"aGk="}}`
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(reply))}, nil
}

func TestASlowAgentIsReadInTheEnd(t *testing.T) {
	for _, agent := range []slowAgent{{page: 9 * time.Second, size: 9 * time.Second}, {page: 7 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			r := &FileReader{Master: func() string { return "http://master.test" }, Client: &http.Client{Transport: &agent}}
			var err error
			for range 2 { // the timeouts are 5 and 10 s
				if _, _, err = r.Read(t.Context(), TaskFile{AgentID: "A"}, math.MaxInt64); err == nil {
					_, _, err = r.Read(t.Context(), TaskFile{AgentID: "A"}, 0)
				}
			}
			assert.NoError(t, err)
		})
	}
}

func TestAReaderUsesItsCurrentFields(t *testing.T) {
	r := &FileReader{Master: func() string { return "" }, Client: &http.Client{Transport: &slowAgent{}}}
	read := func() error {
		_, _, err := r.Read(t.Context(), TaskFile{AgentID: "A"}, 0)
		return err
	}
	assert.ErrorContains(t, read(), "no Mesos master")
	r.Master = func() string { return "http://master.test" }
	assert.NoError(t, read())

	second := &slowAgent{principal: "never asked"}
	r.Client = &http.Client{Transport: second}
	assert.NoError(t, read())
	assert.Equal(t, "the principal without credentials", second.principal, "")
	r.Credentials = assert.Must(mesosutil.NewCredentials("ann", "secret"))
	assert.NoError(t, read())
	assert.Equal(t, "the principal", second.principal, "ann")
}
