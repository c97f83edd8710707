package typed

// maxWriters is how many writers are remembered. A node becomes a new writer each time it starts.
const maxWriters = 1000

// writerAt returns what is known of the writer of the entry at an index.
func (m *Machine) writerAt(id string, index uint64) *writer {
	w := m.Writers[id]
	if w == nil {
		m.forgetWriter()
		w = &writer{Lost: m.Lost}
		m.Writers[id] = w
	}
	w.Index = index
	return w
}

// applyCommand executes a command, unless it has been executed already, and sets e.answer.
func (m *Machine) applyCommand(w *writer, c *logEntry, e *execution) {
	if c.key != nil {
		m.use(FeatureKeys)
	}
	if before := w.Results.find(c.Number); before != nil {
		e.answer = m.recall(before.answer())
		return
	}
	if c.Since < w.Lost || c.Number < w.Answered { // it may have been executed, or its caller has given up
		e.answer = Answer{Forgotten: true}
		return
	}
	if c.Answered > w.Answered {
		w.Answered = c.Answered
		w.Results.dropBelow(c.Answered)
	}
	e.command = c.Command
	if c.key == nil {
		m.execute(e)
	} else {
		e.answer = m.withKey(c, func() Answer {
			m.execute(e)
			return e.answer
		})
	}
	if r := w.Results.recordFor(c.Number, e.from.following()); !r.addSimilar(&e.answer) {
		r.add(m.store(e.answer))
	}
}

// forgetWriter makes room for one more writer.
func (m *Machine) forgetWriter() {
	if len(m.Writers) < maxWriters {
		return
	}
	oldest := ""
	for id, w := range m.Writers { // break ties by id, so that map order doesn't matter
		if o := m.Writers[oldest]; o == nil || w.Index < o.Index || w.Index == o.Index && id < oldest {
			oldest = id
		}
	}
	m.Lost = max(m.Lost, m.Writers[oldest].Index)
	delete(m.Writers, oldest)
}
