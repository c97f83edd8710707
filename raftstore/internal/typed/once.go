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

// applyCommand executes a command, unless it has been executed already.
func (m *Machine) applyCommand(index uint64, w *writer, c *logEntry, from source, now Times) (answer Answer) {
	if c.key != nil {
		m.use(FeatureKeys)
	}
	if before := w.Results.find(c.Number); before != nil {
		return m.recall(before.answer())
	}
	if c.Since < w.Lost || c.Number < w.Answered { // it may have been executed, or its caller has given up
		return Answer{Forgotten: true}
	}
	if c.Answered > w.Answered {
		w.Answered = c.Answered
		w.Results.dropBelow(c.Answered)
	}
	if c.key == nil {
		answer = m.execute(index, from, c.Command, now, nil)
	} else {
		answer = m.withKey(c, func() Answer { return m.execute(index, from, c.Command, now, nil) })
	}
	w.Results.add(c.Number, m.store(answer), from.following())
	return answer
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
