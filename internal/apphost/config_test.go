package apphost

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestOnlyANewerCommandSetThanTheOldestWaitsForAllMembers(t *testing.T) {
	f := newFixture(t, nil)
	assert.NoError(t, f.cfg.requireCommandSet(fsm.CommandVersion, "a feature"))
	f.log.Version.Store(commandset.Oldest)
	err := f.cfg.requireCommandSet(fsm.CommandVersion, "a feature")
	assert.ErrorContains(t, err, "too old for a feature")
	assert.Equal(t, "the code", code(err), fsm.CodeNotReady)
	f.log.Version.Store(commandset.Oldest - 1) // as for a moment after old data is opened; the log then delays all commands
	a, _ := f.register(app("a"))
	assert.Equal(t, "the application has a secret", a.Secret != "", true)
}

func TestAnInvalidConfigurationIsRefused(t *testing.T) {
	for _, c := range []struct {
		field  string
		change func(*Config)
	}{
		{"State", func(c *Config) { c.State = nil }},
		{"Log", func(c *Config) { c.Log = nil }},
		{"User", func(c *Config) { c.User = "" }},
		{"NewMesos", func(c *Config) { c.NewMesos = nil }},
		{"FailoverTimeout", func(c *Config) { c.FailoverTimeout = MinFailoverTimeout - 1 }},
		{"FailoverTimeout", func(c *Config) { c.FailoverTimeout = MaxFailoverTimeout + 1 }},
		{"MaxApplications", func(c *Config) { c.MaxApplications = -1 }},
	} {
		cfg := newFixture(t, nil).cfg
		c.change(&cfg)
		_, err := New(cfg)
		assert.ErrorContains(t, err, "Config."+c.field)
	}
}
