package backend

import (
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestOnlyANewerCommandSetThanTheOldestWaitsForAllMembers(t *testing.T) {
	s := newSuite(t)
	log := s.cfg.Log.(*fake.Log)
	assert.NoError(t, s.requireCommandSet(fsm.CommandVersion))
	log.Version.Store(commandset.Oldest)
	assert.ErrorIs(t, "beside a member of the last release", s.requireCommandSet(fsm.CommandVersion), ErrOldMember)
	log.Version.Store(commandset.Oldest - 1) // as for a moment after old data is opened; the log then delays all commands
	assert.NoError(t, s.requireCommandSet(commandset.Oldest))
}

func TestTheOptionsOfAProgramWaitForTheLastMember(t *testing.T) {
	l := &fake.Log{State: fsm.New()}
	l.Clocked.Store(true)
	s := suiteWith(t, func(c *Config) { c.State, c.Log = l.State, l })
	s.Close()
	for _, release := range []uint32{1, 2} {
		s.program = programInfo{version: 2, minVersion: func() uint32 { return release }, reportRunning: true}
		s.do(s.commitOptions(t.Context(), &framework.Writer{Log: l, Term: 1, Clock: time.Now}))
		a, _ := l.State.App(s.cfg.AppID)
		assert.Equal(t, fmt.Sprint("the option is committed at release ", release), a.Options.GetReportRunning(), release == 2)
	}
}
