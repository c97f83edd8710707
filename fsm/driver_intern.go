package fsm

// interner keeps one copy of strings that many records share. This saves 0.3 KB per retained driver.
type interner map[string]string

// maxInterned is the maximum number of interned strings. When it is reached, the table is cleared, which
// only costs some memory.
const maxInterned = 10_000

// intern returns the interned copy of text.
func (in interner) intern(text string) string {
	if known, found := in[text]; found {
		return known
	}
	if len(in) >= maxInterned {
		clear(in)
	}
	in[text] = text
	return text
}

// ofDriver interns the strings of a new record.
func (in interner) ofDriver(d *Driver) {
	d.Name, d.MainClass, d.Queue, d.User = in.intern(d.Name), in.intern(d.MainClass), in.intern(d.Queue), in.intern(d.User)
	if r := &d.Run; r.Schedule != "" {
		r.Schedule, r.Cron, r.Timezone = in.intern(r.Schedule), in.intern(r.Cron), in.intern(r.Timezone)
	}
	for _, a := range d.Attempts {
		in.ofAttempt(d, a)
	}
}

func (in interner) ofAttempt(d *Driver, a *Attempt) {
	if a.TaskID == d.ID {
		a.TaskID = d.ID
	}
	a.AgentID, a.AgentHost = in.intern(a.AgentID), in.intern(a.AgentHost)
	a.ExecutorAgentID = in.intern(a.ExecutorAgentID)
	if a.Last != nil {
		in.ofStatus(a, a.Last)
	}
}

func (in interner) ofStatus(a *Attempt, st *Status) {
	st.TaskId, st.AgentId = a.TaskID, in.intern(st.AgentId)
	if st.ExecutorId == a.TaskID {
		st.ExecutorId = a.TaskID
	}
}
