package redact

import "sync"

// NGramFilter is a Bloom filter of a text's substrings of length MinKnownSecretLen.
type NGramFilter [1 << 10]uint64

// nextPiece shifts a byte into a piece, and returns the piece's place in Pieces.
func nextPiece(piece *uint64, c byte) (word, bit uint64) {
	*piece = (*piece<<8 | uint64(c)) & (1<<(8*MinKnownSecretLen) - 1)
	hash := *piece * 0x9e3779b97f4a7c15 >> 48 // Fibonacci hashing
	return hash / 64, 1 << (hash % 64)
}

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
