package redact

import (
	"strings"
	"sync"
)

// MinKnownSecretLen is the minimum length of a secret that is also redacted wherever else it appears. A shorter
// one may be an ordinary word.
const MinKnownSecretLen = 6

var labelEscaper = strings.NewReplacer(",", `\,`, ":", `\:`)

// KnownSecrets returns those secrets that are redacted wherever they appear, also as they are written in a label.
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

// TextIfKnown redacts a text only if it has known secrets. It then hides the usual ones too: a known secret such as "password" may
// be the name by which a later search would have found them.
func (r Redactor) TextIfKnown(text string) string {
	known := r.known.find(text)
	if len(known) == 0 {
		return text
	}
	return hide(text, append(known, find(DefaultPattern, text, false)...))
}

// dictionary finds any number of known secrets in one pass over a text. It is an Aho-Corasick automaton: a trie
// of the secrets, whose root is the first node. It is nil if there are none.
type dictionary []trieNode

// trieNode stands for a prefix of a secret. Links are indexes, and 0 means none.
type trieNode struct {
	last           byte
	child, sibling int32
	suffix         int32 // the longest proper suffix that is also in the trie
	secret         int32 // the length of the longest secret that the prefix ends with
}

// newDictionary leaves out the secrets that are longer than any text to be searched, and those that would make
// redacting a text again change it.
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
		d[at].secret = length
	}
	order := make([]int32, 1, len(d)) // breadth first, because a suffix is shorter
	for i := 0; i < len(order); i++ {
		parent := order[i]
		for at := d[parent].child; at != 0; at = d[at].sibling {
			if n := &d[at]; parent != 0 {
				n.suffix = d.step(d[parent].suffix, n.last)
				n.secret = max(n.secret, d[n.suffix].secret)
			}
			order = append(order, at)
		}
	}
	return d
}

func (d dictionary) child(parent int32, c byte) int32 {
	at := d[parent].child
	for at != 0 && d[at].last != c {
		at = d[at].sibling
	}
	return at
}

// step returns the longest prefix of a secret that a text ends with after one more byte.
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
		if at = d.step(at, text[i]); d[at].secret > 0 {
			secrets = append(secrets, span{i + 1 - int(d[at].secret), i + 1})
		}
	}
	return secrets
}

// NGramFilter is a Bloom filter of a text's substrings of length MinKnownSecretLen.
type NGramFilter [1 << 10]uint64

// idlePieces has empty filters. Clearing a new one would cost more than using it.
var idlePieces = sync.Pool{New: func() any { return new(NGramFilter) }}

// NewNGramFilter returns the filter for a text. The caller must pass that text to Release.
func NewNGramFilter(text string) *NGramFilter {
	p := idlePieces.Get().(*NGramFilter)
	var piece uint64
	for i := range len(text) {
		if word, bit := nextPiece(&piece, text[i]); i >= MinKnownSecretLen-1 {
			p[word] |= bit
		}
	}
	return p
}

// Release ends the use of the filter for a text.
func (p *NGramFilter) Release(text string) {
	var piece uint64
	for i := range len(text) {
		word, _ := nextPiece(&piece, text[i])
		p[word] = 0
	}
	idlePieces.Put(p)
}

// MayContainSecret reports whether the text that the pieces are from may repeat a secret in source.
func MayContainSecret[T string | []byte](p *NGramFilter, source T) bool {
	var piece uint64
	for i := range len(source) {
		if word, bit := nextPiece(&piece, source[i]); p[word]&bit != 0 || source[i] == '%' { // a password in a URL is also decoded
			return true
		}
	}
	return false
}

// nextPiece shifts a byte into a piece, and returns the piece's place in Pieces.
func nextPiece(piece *uint64, c byte) (word, bit uint64) {
	*piece = (*piece<<8 | uint64(c)) & (1<<(8*MinKnownSecretLen) - 1)
	hash := *piece * 0x9e3779b97f4a7c15 >> 48 // Fibonacci hashing
	return hash / 64, 1 << (hash % 64)
}
