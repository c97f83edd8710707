package apphost

import (
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	appQueue    = "spark.mesos.dispatcher.app.queue"
	driverQueue = "spark.mesos.dispatcher.queue"
)

func withDefaultQueue(t *testing.T, name string) *fixture {
	f := newFixture(t, func(c *Config) { c.Queues, c.DefaultQueue = map[string]float64{"etl": 1, "notebooks": 0}, name })
	f.log.Clocked.Store(true)
	return f
}

func TestAnApplicationThatNamesNoQueueGetsTheDefault(t *testing.T) {
	f := withDefaultQueue(t, "notebooks")
	f.launchDriver("driver-1", "f-w-driver-1")
	for id, c := range map[string]struct {
		properties []string
		want       string
	}{
		"none":         {nil, "notebooks"},
		"own":          {[]string{appQueue, "etl"}, "etl"},
		"as-a-driver":  {[]string{driverQueue, "etl"}, "notebooks"},
		"cluster-mode": {[]string{mesosutil.FrameworkIDKey, "f-w-driver-1"}, "default"},
	} {
		if st, _ := f.register(app(id, c.properties...)); st.Queue != c.want {
			t.Errorf("%s is in queue %q, want %q", id, st.Queue, c.want)
		}
	}
}

func TestAnotherDefaultQueueMovesNoApplication(t *testing.T) {
	for _, first := range []string{"", "notebooks"} {
		for id, r := range map[string]propose.Request{"pi": {}, "": {Key: "key"}} {
			f := withDefaultQueue(t, first)
			before, _, err := f.Register(t.Context(), app(id), r)
			f.do(err)
			f.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", AllowedUsers: []string{"ann"}}})
			f.cfg.DefaultQueue = "etl"
			f.do(f.Heard(t.Context(), before.ID))
			again, known, err := f.Register(t.Context(), app(id), r)
			if err != nil || !known || again.ID != before.ID || again.Queue != first {
				t.Errorf("registering again = %+v, %t, %v, want %s, still in queue %q", again, known, err, before.ID, first)
			}
		}
	}
}

func TestARestrictedDefaultQueueRefusesOtherUsers(t *testing.T) {
	f := withDefaultQueue(t, "notebooks")
	f.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "notebooks", AllowedUsers: []string{"ann"}}})
	_, _, err := f.Register(t.Context(), app("of-bob"), propose.Request{User: "bob"})
	if code(err) != fsm.CodeForbidden || !strings.Contains(err.Error(), "'notebooks'") || !strings.Contains(err.Error(), appQueue) {
		t.Errorf("Register = %v, want a refusal that names the queue and %s", err, appQueue)
	}
	_, _, err = f.Register(t.Context(), app("of-ann"), propose.Request{User: "ann"})
	f.do(err)
	f.register(app("elsewhere", appQueue, "etl"))
	f.launchDriver("driver-1", "f-w-driver-1")
	f.register(app("cluster-mode", mesosutil.FrameworkIDKey, "f-w-driver-1"))
}

func TestTheDefaultQueueMustBeDeclared(t *testing.T) {
	cfg := withDefaultQueue(t, "default").cfg
	cfg.DefaultQueue = "elt"
	if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), "DefaultQueue") {
		t.Errorf("New = %v, want an error about DefaultQueue", err)
	}
}

func TestTheQueuePropertyOfDriversCausesAWarningInClientMode(t *testing.T) {
	warning := func(where string) []string {
		effect := driverQueue + " has no effect in client mode, so the application runs " + where
		return []string{effect + "; set " + appQueue + "=etl instead"}
	}
	for name, c := range map[string]struct {
		defaultQueue string
		properties   []string
		want         []string
	}{
		"without a default":    {"", []string{driverQueue, "etl"}, warning("outside all queues")},
		"with another default": {"notebooks", []string{driverQueue, "etl"}, warning("in queue 'notebooks'")},
		"with that default":    {"etl", []string{driverQueue, "etl"}, nil},
		"with both properties": {"", []string{driverQueue, "etl", appQueue, "notebooks"}, nil},
		"with neither":         {"notebooks", []string{driverQueue + ".etl", "1"}, nil},
		"in cluster mode":      {"", []string{driverQueue, "etl", mesosutil.FrameworkIDKey, "f-w-driver-1"}, nil},
	} {
		f := withDefaultQueue(t, c.defaultQueue)
		f.launchDriver("driver-1", "f-w-driver-1")
		registered, _ := f.register(app("pi", c.properties...))
		if later := f.status("pi"); !slices.Equal(registered.Warnings, c.want) || !slices.Equal(later.Warnings, c.want) {
			t.Errorf("%s: the warnings are %q and then %q, want %q", name, registered.Warnings, later.Warnings, c.want)
		}
	}
}

func TestOnlyExecutorsWithTheUnixUserOfAQueueKeepTheirFilesPrivate(t *testing.T) {
	f := withDefaultQueue(t, "")
	f.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TaskUser: "u-etl", AllowedUsers: []string{"ann"}}})
	for _, queue := range []string{"etl", "notebooks"} {
		spec := app(queue, appQueue, queue, "spark.mesos.uris", "/plans", "spark.mesos.fetcherCache.enable", "true")
		_, _, err := f.Register(t.Context(), spec, propose.Request{User: "ann"})
		f.do(err)
		a, _ := f.cfg.State.App(queue)
		command := assert.Must(f.Settings(a).Command(backend.ExecutorSpec{AppID: "a", ExecutorID: "0", Host: "h"}))
		assert.Equal(t, "an executor of "+queue+" sets the umask", strings.HasPrefix(command.GetValue(), "umask 027; "), queue == "etl")
		assert.Equal(t, "an executor of "+queue+" uses the fetcher's cache", command.URIs[0].GetCache(), queue != "etl")
	}
}

func TestTheIDOfAPrivateApplicationDoesNotRevealItsName(t *testing.T) {
	const random = "-0b0e7a52-3c1d-4f6a-9d58-2f1e0c7b6a43"
	f := withDefaultQueue(t, "etl")
	register := func(id string, properties ...string) error {
		_, _, err := f.Register(t.Context(), app(id, properties...), propose.Request{User: "ann"})
		return err
	}
	f.do(register("before" + random))
	f.launchDriver("driver-1", "f-w-driver-1")
	for _, queue := range []string{"etl", "default"} {
		f.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: queue, Private: true, AllowedUsers: []string{"ann"}}})
	}
	assert.NoError(t, register("before"+random)) // a retry
	assert.ErrorContains(t, register("layoffs"+random), "'id': ")
	assert.ErrorContains(t, register("layoffs"+random, appQueue, "notebooks", mesosutil.FrameworkIDKey, "f-w-driver-1"), "'id': ")
	assert.NoError(t, register("spark"+random))
	assert.NoError(t, register("chosen"))
	assert.NoError(t, register("open"+random, appQueue, "notebooks"))
}

func TestTheQueuePropertyOfDriversIsRefusedInClientModeIfThatQueueIsSeparated(t *testing.T) {
	for _, q := range []*fsm.Quota{{Private: true}, {TaskUser: "u-etl"}} {
		f := withDefaultQueue(t, "")
		register := func(id string, properties ...string) error {
			_, _, err := f.Register(t.Context(), app(id, append(properties, driverQueue, "etl")...), propose.Request{User: "ann"})
			return err
		}
		f.do(register("before"))
		f.launchDriver("driver-1", "f-w-driver-1")
		q.Queue, q.AllowedUsers = "etl", []string{"ann"}
		f.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q})
		assert.ErrorContains(t, register("mistaken"), "set "+appQueue+"=etl instead")
		assert.NoError(t, register("before")) // a retry
		assert.NoError(t, register("both", appQueue, "etl"))
		assert.NoError(t, register("cluster-mode", mesosutil.FrameworkIDKey, "f-w-driver-1"))
		f.cfg.DefaultQueue = "etl"
		assert.NoError(t, register("by-default"))
	}
}
