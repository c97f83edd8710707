package typed

// maxWriters is how many writers are remembered. A node becomes a new writer each time it starts.
const maxWriters = 1000

// writerAt returns what is known of the writer of the entry at an index.
func (m *Machine) writerAt(id string, index uint64) *writer {
	w := m.Sessions[id]
	if w == nil {
		m.forgetWriter()
		w = &writer{EvictionWatermark: m.EvictionWatermark}
		m.Sessions[id] = w
	}
	w.LastIndex = index
	return w
}

// applyCommand executes a command, unless it has been executed already, and sets e.answer.
func (m *Machine) applyCommand(w *writer, c *logEntry, e *execution) {
	if c.key != nil {
		m.use(FeatureKeys)
	}
	if before := w.CachedResponses.find(c.Sequence); before != nil {
		e.answer = m.recall(before.answer())
		return
	}
	if c.SinceIndex < w.EvictionWatermark || c.Sequence < w.AckedBelow { // it may have been executed, or its caller has given up
		e.answer = Response{Expired: true}
		return
	}
	if c.AckedBelow > w.AckedBelow {
		w.AckedBelow = c.AckedBelow
		w.CachedResponses.dropBelow(c.AckedBelow)
	}
	e.command = c.Command
	if c.key == nil {
		m.execute(e)
	} else {
		e.answer = m.withKey(c, func() Response {
			m.execute(e)
			return e.answer
		})
	}
	if r := w.CachedResponses.recordFor(c.Sequence, e.from.following()); !r.addSimilar(&e.answer) {
		r.add(m.store(e.answer))
	}
}

// forgetWriter makes room for one more writer.
func (m *Machine) forgetWriter() {
	if len(m.Sessions) < maxWriters {
		return
	}
	oldest := ""
	for id, w := range m.Sessions { // break ties by id, so that map order doesn't matter
		if o := m.Sessions[oldest]; o == nil || w.LastIndex < o.LastIndex || w.LastIndex == o.LastIndex && id < oldest {
			oldest = id
		}
	}
	m.EvictionWatermark = max(m.EvictionWatermark, m.Sessions[oldest].LastIndex)
	delete(m.Sessions, oldest)
}
