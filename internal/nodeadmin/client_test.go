package nodeadmin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

type fakeStatus struct{ view View }

func (s fakeStatus) View() View { return s.view }

func (s fakeStatus) Print(out, _ io.Writer) error {
	_, err := fmt.Fprint(out, "the status of ", s.view.Node)
	return err
}

// fakeProtocol is a cluster whose servers can all serve. Its responses cannot be read.
type fakeProtocol struct {
	Protocol
	send func(Request) error
}

func (fakeProtocol) FetchStatus(_ context.Context, server string) (Status, error) {
	return fakeStatus{View{Node: server, CanPause: true}}, nil
}

func (p fakeProtocol) Send(_ context.Context, _ []string, _ *Operation, r Request) ([]byte, error) {
	return nil, p.send(r)
}

func (fakeProtocol) ReadStatus([]byte) (Status, error) { return nil, io.ErrUnexpectedEOF }

func TestARequestIsRepeatedOnlyIfThatIsSafeAndMayHelp(t *testing.T) {
	hopeless := errors.New("the certificate is wrong")
	for name, c := range map[string]struct {
		code    int
		err     error
		written string
		wait    time.Duration
	}{
		"not executed":      {code: console.ExitUnavailable, err: io.EOF, wait: time.Minute},
		"refused":           {code: console.ExitFailed, err: io.EOF},
		"in doubt":          {code: console.ExitUnknown, err: io.EOF},
		"hopeless":          {code: console.ExitUnavailable, err: hopeless},
		"partly downloaded": {code: console.ExitUnavailable, err: io.EOF, written: "a part"},
	} {
		synctest.Test(t, func(t *testing.T) {
			send := func(r Request) error {
				_, _ = io.WriteString(r.Out, c.written)
				return console.WithExitCode(c.code, c.err)
			}
			client := Client{Protocol: fakeProtocol{send: send}, Servers: []string{"n1"}, Wait: time.Minute}
			client.IsHopeless = func(err error) bool { return errors.Is(err, hopeless) }
			start := time.Now()
			_, err := client.Do(t.Context(), Backup, Request{Out: io.Discard})
			assert.Equal(t, name+": the exit code", console.ExitCode(err), c.code)
			assert.Equal(t, name+": the time spent", time.Since(start).Truncate(time.Second), c.wait)
		})
	}
}

func TestACommandNeedsConsentAndReportsAChangeThatWasMade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []Request
		var out strings.Builder
		send := func(r Request) error {
			sent = append(sent, r)
			return nil
		}
		c := Command{Client: Client{Protocol: fakeProtocol{send: send}, Servers: []string{"n1"}}, Out: &out}
		assert.Equal(t, "the exit code without --yes", console.ExitCode(c.Run(t.Context(), Reinstate, Request{}, nil)), console.ExitUsage)
		assert.Equal(t, "the requests without --yes", len(sent), 0)
		c.Yes = true
		assert.NoError(t, c.Run(t.Context(), Reinstate, Request{}, nil))
		assert.Equal(t, "the requests", len(sent), 1)
		assert.Equal(t, "the output", out.String(), "the status of n1")
	})
}

// restoring returns a command for a cluster whose state is present, and which responds to a restore with the result of send.
func restoring(present string, send func() error) Command {
	p := fakeProtocol{send: func(r Request) error {
		if r.Archive != nil {
			return send()
		}
		return writing(present)(r.Out)
	}}
	return Command{Client: Client{Protocol: p, Servers: []string{"n1"}}, Out: io.Discard, Messages: io.Discard}
}
