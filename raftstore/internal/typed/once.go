package typed

import "maps"

// maxWriters is how many writers are remembered. A node becomes a new writer each time it starts.
const maxWriters = 1000

// once executes a command, unless it has been executed already.
func (m *Machine) once(index uint64, c EntryHead, execute func() Answer) Answer {
	w := m.Writers[c.Writer]
	if w == nil {
		m.forgetWriter()
		w = &writer{Results: make(map[uint64]Answer), Lost: m.Lost}
		m.Writers[c.Writer] = w
	}
	w.Index = index
	if before, done := w.Results[c.Number]; done {
		return m.recall(before)
	}
	if c.Since < w.Lost || c.Number < w.Answered { // it may have been executed, or its caller has given up
		return Answer{Forgotten: true}
	}
	w.forgetBelow(c.Answered)
	answer := execute()
	w.Results[c.Number] = m.store(answer)
	return answer
}

// forgetBelow drops the results that the writer has received. Its cost doesn't grow with the results that remain.
func (w *writer) forgetBelow(answered uint64) {
	if answered <= w.Answered {
		return
	}
	if answered-w.Answered > uint64(len(w.Results)) {
		maps.DeleteFunc(w.Results, func(n uint64, _ Answer) bool { return n < answered })
	} else {
		for n := w.Answered; n < answered; n++ {
			delete(w.Results, n)
		}
	}
	w.Answered = answered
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
