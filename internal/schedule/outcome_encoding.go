package schedule

import "encoding/binary"

// An encoded Record is part of the replicated state, so this format must not change. It is written by hand so that
// evenly spaced times take one byte each; Protocol Buffers would need several times as much. Numbers are uvarints.
//
//	record  len(Spans), Forgotten, Pause, each of Spans, and then each of Times up to the end of the data
//	span    rule, FromMs as a step, ToMs-FromMs as a step, PhaseMs-FromMs as a step, outcome
//	time    a head byte; a step if it has newStep; a rule if it has newRule
//	head    the outcome in bits 0-2, the flags in bits 3-5, newStep and newRule
//	rule    its index in order of first appearance; the first time, also Cron and Timezone, each after its length
//	step    a number of units, shifted left by two bits that hold the unit's index in stepUnits

// The outcome and the flags in a time's head byte.
const (
	outcomeMask = 0b111
	flagsShift  = 3
	flagsMask   = 0b111 // after the shift
)

// The bits of a time's head byte that announce further fields.
const (
	newStep = 1 << 6 // the distance from the previous time has changed, and follows
	newRule = 1 << 7 // the rule differs from that of the previous time, and follows
)

// maxRuleSize is the size in bytes above which a rule is stored as the zero Rule, so that a record without times always
// fits into MaxRecordBytes.
const maxRuleSize = 1024

// stepUnits are the units of a step in milliseconds, largest first: an hour, a minute, a second and a millisecond.
var stepUnits = [4]int64{3_600_000, 60_000, 1000, 1}

// encoder accumulates an encoded Record.
type encoder struct {
	data  []byte
	rules []Rule // the rules written so far, by index
}

// put appends each number as a uvarint. A negative number is written in two's complement.
func (e *encoder) put(numbers ...int64) {
	for _, n := range numbers {
		e.data = binary.AppendUvarint(e.data, uint64(n))
	}
}

// putRule appends the index of r, followed by its texts if r has not been written before.
func (e *encoder) putRule(r Rule) {
	if len(r.Cron)+len(r.Timezone) > maxRuleSize {
		r = Rule{}
	}
	known := len(e.rules)
	e.put(int64(intern(&e.rules, r)))
	if len(e.rules) > known {
		for _, text := range []string{r.Cron, r.Timezone} {
			e.put(int64(len(text)))
			e.data = append(e.data, text...)
		}
	}
}

// putStep appends a number of milliseconds, in the largest unit that divides it.
func (e *encoder) putStep(ms int64) {
	for i, unit := range stepUnits {
		if ms%unit == 0 {
			e.put(ms/unit<<2 | int64(i))
			return
		}
	}
}

// encode returns the encoding of r, however large. TrimAndEncode enforces MaxRecordBytes.
func (r *Record) encode() []byte {
	e := encoder{data: make([]byte, 0, len(r.Times)+64)}
	e.put(int64(len(r.Spans)))
	for _, s := range append([]Span{r.Forgotten, r.Pause}, r.Spans...) {
		e.putRule(s.Rule)
		for _, ms := range []int64{s.FromMs, s.ToMs - s.FromMs, s.PhaseMs - s.FromMs} {
			e.putStep(ms)
		}
		e.put(int64(s.Outcome))
	}
	last, step := Time{rule: -1}, int64(0) // no rule has the index -1, so the first time always writes its rule
	for _, t := range r.Times {
		head := len(e.data)
		e.data = append(e.data, byte(t.Outcome)|byte(t.Flags)<<flagsShift)
		if t.Ms-last.Ms != step {
			step = t.Ms - last.Ms
			e.data[head] |= newStep
			e.putStep(step)
		}
		if t.rule != last.rule {
			e.data[head] |= newRule
			e.putRule(r.rules[t.rule])
		}
		last = t
	}
	return e.data
}

// decoder consumes an encoded Record. After an error, its methods return arbitrary values and malformed stays set, so
// that DecodeRecord has to check only once, at the end.
type decoder struct {
	data      []byte
	rules     []Rule
	malformed bool
}

// number reads a uvarint.
func (d *decoder) number() uint64 {
	n, size := binary.Uvarint(d.data)
	d.data = d.data[max(size, 0):]
	d.malformed = d.malformed || size <= 0
	return n
}

// step reads what putStep has written, and returns it in milliseconds.
func (d *decoder) step() int64 {
	n := int64(d.number())
	return n >> 2 * stepUnits[n&3]
}

// text reads a string that is preceded by its length.
func (d *decoder) text() (text string) {
	n := d.number()
	if n > uint64(len(d.data)) {
		d.malformed = true
		return ""
	}
	text, d.data = string(d.data[:n]), d.data[n:]
	return text
}

// rule reads a rule, and returns its index in d.rules. An index that is not known yet introduces a new rule.
func (d *decoder) rule() int32 {
	if i := d.number(); i < uint64(len(d.rules)) {
		return int32(i)
	}
	d.rules = append(d.rules, Rule{d.text(), d.text()})
	return int32(len(d.rules) - 1)
}

// span reads a Span. Its ToMs and PhaseMs are stored relative to FromMs. The order of the calls is that of the format.
func (d *decoder) span() Span {
	rule, from := d.rule(), d.step()
	return Span{d.rules[rule], from, from + d.step(), from + d.step(), Outcome(d.number() & outcomeMask)}
}

// DecodeRecord decodes what TrimAndEncode has returned. Empty or malformed data yields an empty record.
func DecodeRecord(data []byte) *Record {
	d := decoder{data: data}
	spans := d.number()
	r := &Record{Forgotten: d.span(), Pause: d.span()}
	for ; spans > 0 && !d.malformed; spans-- {
		r.Spans = append(r.Spans, d.span())
	}
	r.Times = make([]Time, 0, len(d.data)+1)
	var t Time
	for step := int64(0); len(d.data) > 0; {
		head := d.data[0]
		d.data = d.data[1:]
		if head&newStep != 0 {
			step = d.step()
		}
		if head&newRule != 0 {
			t.rule = d.rule()
		}
		t.Ms += step
		t.Outcome = Outcome(head & outcomeMask)
		t.Flags = Flags(head >> flagsShift & flagsMask)
		r.Times = append(r.Times, t)
	}
	r.rules = d.rules
	if d.malformed {
		return &Record{}
	}
	return r
}
