package redact

import (
	"sync"
)

// NGramFilter is a Bloom filter, with one hash function and 2^16 bits, of a text's n-grams: its substrings of length
// MinKnownSecretLen. A text that repeats a known secret shares at least one n-gram with the secret's source.
type NGramFilter [1 << 10]uint64

// filterPool holds empty filters. Zeroing a whole filter would cost more than using it, so Release clears only the
// words that were set.
var filterPool = sync.Pool{New: func() any { return new(NGramFilter) }}

// NewNGramFilter returns the filter of text. When the caller is done, it must call Release with the same text.
func NewNGramFilter(text string) *NGramFilter {
	f := filterPool.Get().(*NGramFilter)
	var gram uint64
	for i := range len(text) {
		gram = nextNGram(gram, text[i])
		if word, bit := positionOf(gram); i >= MinKnownSecretLen-1 {
			f[word] |= bit
		}
	}
	return f
}

// Release clears the filter and returns it to the pool. text must be the one that was passed to NewNGramFilter.
func (f *NGramFilter) Release(text string) {
	var gram uint64
	for i := range len(text) {
		gram = nextNGram(gram, text[i])
		word, _ := positionOf(gram)
		f[word] = 0
	}
	filterPool.Put(f)
}

// MayContainSecret reports whether the text of f may repeat a secret that is in source. It may report false positives.
// Any source with a percent sign is one, because a password in a URL is also known in its decoded form.
func MayContainSecret[T string | []byte](f *NGramFilter, source T) bool {
	var gram uint64
	for i := range len(source) {
		gram = nextNGram(gram, source[i])
		if word, bit := positionOf(gram); f[word]&bit != 0 || source[i] == '%' {
			return true
		}
	}
	return false
}

// nextNGram shifts c into gram, which holds the last MinKnownSecretLen bytes.
func nextNGram(gram uint64, c byte) uint64 {
	return (gram<<8 | uint64(c)) & (1<<(8*MinKnownSecretLen) - 1)
}

// positionOf returns the position of gram in an NGramFilter: the index of a word, and a mask with one bit.
func positionOf(gram uint64) (word, bit uint64) {
	hash := gram * 0x9e3779b97f4a7c15 >> 48 // Fibonacci hashing
	return hash / 64, 1 << (hash % 64)
}
