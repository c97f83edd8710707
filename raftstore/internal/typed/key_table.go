package typed

// These limit the answers and the commands that are kept for keys. Beyond them, the oldest are dropped, but not their
// keys: error texts may differ between nodes, so their size must not decide what is executed.
const (
	maxAnswerBytes = 64 << 20
	maxBodyBytes   = 32 << 20
)

// usedKey is a key whose command was executed.
type usedKey struct {
	Text            string    `json:"text"`
	CommandChecksum uint64    `json:"command"`
	TypeHash        string    `json:"shape"`
	TimeMs          int64     `json:"time"`
	CachedResponse  *Response `json:"answer"` // nil once it is dropped
	// Body is logEntry.body, with which a release that has other types can compare a command. It is nil if it
	// was Displaced, or if a release up to 0.5.0 has recorded the key.
	Body        []byte `json:"body,omitempty"`
	BodyEvicted bool   `json:"displaced,omitempty"`
}

// keyTable remembers the keys.
type keyTable struct {
	Keys []*usedKey `json:"keys,omitempty"` // oldest first

	byText          map[string]*usedKey // nil until it is needed
	answers, bodies keyBudget
}

// keyBudget accounts for one part of all keys.
type keyBudget struct {
	bytes   int
	dropped int // this many of the oldest keys are known to lack the part
}

func (t *keyTable) findKey(text string) *usedKey {
	t.indexKeys()
	return t.byText[text]
}

func (t *keyTable) indexKeys() {
	if t.byText != nil {
		return
	}
	t.byText = make(map[string]*usedKey, len(t.Keys))
	for _, used := range t.Keys {
		t.indexKey(used)
	}
}

func (t *keyTable) indexKey(used *usedKey) {
	t.byText[used.Text] = used
	t.answers.bytes += used.CachedResponse.size()
	t.bodies.bytes += len(used.Body)
}

func (t *keyTable) addKey(used *usedKey) {
	t.indexKeys()
	t.Keys = append(t.Keys, used)
	t.indexKey(used)
}

// expireKeys forgets the keys that were used before a log time.
func (t *keyTable) expireKeys(beforeMs int64) {
	t.indexKeys()
	for len(t.Keys) > 0 && t.Keys[0].TimeMs < beforeMs {
		t.forgetOldestKey()
	}
}

func (t *keyTable) forgetOldestKey() {
	oldest := t.Keys[0]
	delete(t.byText, oldest.Text)
	t.answers.forget(oldest.CachedResponse.size())
	t.bodies.forget(len(oldest.Body))
	t.Keys[0] = nil
	t.Keys = t.Keys[1:]
}

func (b *keyBudget) forget(bytes int) {
	b.bytes -= bytes
	b.dropped = max(0, b.dropped-1)
}

// displace drops the oldest answers and bodies until the others fit.
func (t *keyTable) displace() {
	for ; t.answers.bytes > maxAnswerBytes; t.answers.dropped++ {
		used := t.Keys[t.answers.dropped]
		t.answers.bytes -= used.CachedResponse.size()
		used.CachedResponse = nil
	}
	for ; t.bodies.bytes > maxBodyBytes; t.bodies.dropped++ {
		if used := t.Keys[t.bodies.dropped]; used.Body != nil {
			t.bodies.bytes -= len(used.Body)
			used.Body, used.BodyEvicted = nil, true
		}
	}
}

func (a *Response) size() int {
	if a == nil {
		return 0
	}
	n := len(a.Result) + len(a.DeepResult) + len(a.LostReason)
	if a.Error != nil {
		n += len(*a.Error)
	}
	for _, cause := range a.Causes {
		n += len(cause)
	}
	return n
}
