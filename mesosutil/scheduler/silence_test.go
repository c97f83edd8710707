package scheduler

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// pipes responds to each SUBSCRIBE with a pipe and passes its other end to the
// test. Such a master needs no network, so synctest can control the clock.
type pipes chan *io.PipeWriter

func (p pipes) RoundTrip(r *http.Request) (*http.Response, error) {
	body, stream := io.Pipe()
	context.AfterFunc(r.Context(), func() { stream.CloseWithError(r.Context().Err()) })
	p <- stream
	header := http.Header{"Content-Type": r.Header["Accept"], streamIDHeader: {"stream"}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: body, Request: r}, nil
}

func TestOnlyTheMastersSilenceEndsASubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := make(pipes)
		driver := newDriver(t, "master:5050", func(c *Config) {
			c.CallTimeout, c.HeartbeatMisses, c.Buffer, c.BackoffMax = 10*time.Second, 3, 1, time.Millisecond
		})
		driver.masters.http.Client.Transport = master
		d := run(t, driver)
		send := func(to io.Writer, ev *scheduler.Event) {
			if _, err := io.WriteString(to, record(t, driver.masters.http.Codec, ev)); err != nil {
				t.Error(err)
			}
		}

		<-master // HTTP 200, but no SUBSCRIBED
		began := time.Now()
		stream := <-master
		if waited := time.Since(began).Round(time.Second); waited != 10*time.Second || !errors.Is(d.Status().Err, errNoResponse) {
			t.Errorf("gave up after %v with %v, want 10s and errNoAnswer", waited, d.Status().Err)
		}
		const interval = 15 * time.Second
		send(stream, subscribedEvent("fw", interval))
		expect[EventSubscribed](d)
		for range 10 {
			time.Sleep(3*interval - 1)
			send(stream, heartbeatEvent())
		}
		go func() {
			for i := range 5 {
				send(stream, offersEvent(fmt.Sprint(i)))
			}
		}()
		time.Sleep(time.Hour) // nobody reads the events, so the master is not to blame
		for i := range 5 {
			if got := expect[EventOffers](d).Offers[0].ID.Value; got != fmt.Sprint(i) {
				t.Fatalf("offer %s, want %d", got, i)
			}
		}
		began = time.Now()
		if lost := expect[EventDisconnected](d); !errors.Is(lost.Err, ErrHeartbeatMissed) || time.Since(began) != 3*interval {
			t.Errorf("disconnected after %v with %v, want %v and ErrHeartbeatMissed", time.Since(began), lost.Err, 3*interval)
		}
		send(<-master, subscribedEvent("fw", interval))
		expect[EventSubscribed](d)
	})
}

func TestAnEventThatIsStillArrivingIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := make(pipes, 1)
		driver := newDriver(t, "master:5050", func(c *Config) { c.HeartbeatMisses = 3 })
		driver.masters.http.Client.Transport = master
		d := run(t, driver)
		stream := <-master
		assert.Must(io.WriteString(stream, record(t, driver.masters.http.Codec, subscribedEvent("fw", time.Second))))
		expect[EventSubscribed](d)
		for _, b := range []byte(record(t, driver.masters.http.Codec, offersEvent("offer"))) {
			time.Sleep(2 * time.Second)
			_, err := stream.Write([]byte{b})
			assert.NoError(t, err)
		}
		expect[EventOffers](d)
	})
}
