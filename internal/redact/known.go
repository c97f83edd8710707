package redact

import (
	"strings"
)

// This file finds secrets by their content. A known secret is one that was recognized in a submission, and that must
// also be hidden where another text repeats it without its name, as an error message may. NGramFilter (ngram.go)
// lets callers avoid collecting the known secrets for a text that cannot repeat any.

// MinKnownSecretLen is the minimum length of a secret that is also redacted wherever else it appears. A shorter
// one may be an ordinary word.
const MinKnownSecretLen = 6

// labelEscaper escapes a text as the value of a label in a property such as spark.mesos.driver.labels.
var labelEscaper = strings.NewReplacer(",", `\,`, ":", `\:`)

// KnownSecrets returns the secrets that are long enough to be redacted wherever they appear. For each, it adds the
// escaped form that the secret would have in a label, if that differs.
func KnownSecrets(secrets []string) (out []string) {
	for _, secret := range secrets {
		if len(secret) < MinKnownSecretLen {
			continue
		}
		out = append(out, secret)
		if escaped := labelEscaper.Replace(secret); escaped != secret {
			out = append(out, escaped)
		}
	}
	return out
}

// TextIfKnown returns text unchanged unless it contains a known secret. In that case, it also hides what DefaultPattern
// finds, because a known secret such as "password" may be the very name by which a later pass would have found another
// secret.
func (r Redactor) TextIfKnown(text string) string {
	known := r.known.find(text)
	if len(known) == 0 {
		return text
	}
	return hide(text, append(known, find(DefaultPattern, text, false /* words */)...))
}

// dictionary finds any number of known secrets in one pass over a text. It is an Aho-Corasick automaton: a trie of the
// secrets, whose root is at index 0. It is nil if there are no secrets.
type dictionary []trieNode

// trieNode stands for a prefix of a secret. Its links are indexes into the dictionary. The root is nobody's child, so a
// child or sibling of 0 means that there is none.
type trieNode struct {
	last           byte  // the last byte of the prefix
	child, sibling int32 // the first child, and the next child of the same parent
	suffix         int32 // the failure link: the longest proper suffix that is also in the trie
	matchLen       int32 // the length of the longest secret that the prefix ends with
}

// newDictionary builds the automaton for secrets. It leaves out those that are longer than longestText, which cannot
// occur, and those that are a part of Mask, because redacting a text again would then change it.
func newDictionary(secrets []string, longestText int) dictionary {
	if len(secrets) == 0 {
		return nil
	}
	d := make(dictionary, 1, 64)
	for _, secret := range secrets {
		if len(secret) > longestText || strings.Contains(Mask, secret) {
			continue
		}
		var at, length int32
		for _, c := range []byte(secret) {
			next := d.child(at, c)
			if next == 0 {
				next = int32(len(d))
				d = append(d, trieNode{last: c, sibling: d[at].child})
				d[at].child = next
			}
			at, length = next, length+1
		}
		d[at].matchLen = length
	}
	// Set the failure links breadth first, because each depends on those of shorter prefixes.
	order := make([]int32, 1, len(d))
	for i := 0; i < len(order); i++ {
		parent := order[i]
		for at := d[parent].child; at != 0; at = d[at].sibling {
			if n := &d[at]; parent != 0 {
				n.suffix = d.step(d[parent].suffix, n.last)
				n.matchLen = max(n.matchLen, d[n.suffix].matchLen)
			}
			order = append(order, at)
		}
	}
	return d
}

// child returns the child of parent for the byte c, or 0.
func (d dictionary) child(parent int32, c byte) int32 {
	at := d[parent].child
	for at != 0 && d[at].last != c {
		at = d[at].sibling
	}
	return at
}

// step returns the state that follows the state at after the byte c. A state is the node of the longest prefix of a
// secret that the text so far ends with.
func (d dictionary) step(at int32, c byte) int32 {
	for ; ; at = d[at].suffix {
		if next := d.child(at, c); next != 0 || at == 0 {
			return next
		}
	}
}

// find returns spans that cover every occurrence of a secret, including those that overlap.
func (d dictionary) find(text string) (secrets []span) {
	if d == nil {
		return nil
	}
	var at int32
	for i := range len(text) {
		if at = d.step(at, text[i]); d[at].matchLen > 0 {
			secrets = append(secrets, span{i + 1 - int(d[at].matchLen), i + 1})
		}
	}
	return secrets
}
