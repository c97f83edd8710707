package planner

import "sync"

// maxKeyBytes limits the total size of the keys in a BlockMemo. That also bounds the values, which may quote their keys a
// few times.
const maxKeyBytes = 1 << 20

// BlockMemo caches the results of queries about a fixed list of agents. When it reaches maxCacheEntries or maxKeyBytes, it
// drops all entries. The zero value is ready for use, and it is safe for concurrent use.
type BlockMemo[K comparable, V any] struct {
	mu       sync.Mutex // guards the fields below; held during compute, so that concurrent callers share one computation
	values   map[K]V
	keyBytes int // total size of the keys in values
}

// Get returns the cached value for key, and calls compute if there is none. keyBytes is the size of the text in key,
// which comes from users and may be long. compute must not use m.
func (m *BlockMemo[K, V]) Get(key K, keyBytes int, compute func() V) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, found := m.values[key]
	if !found {
		if m.values == nil || len(m.values) == maxCacheEntries || m.keyBytes+keyBytes > maxKeyBytes {
			m.values, m.keyBytes = make(map[K]V), 0
		}
		m.keyBytes += keyBytes
		v = compute()
		m.values[key] = v
	}
	return v
}
