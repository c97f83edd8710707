package sparkconf

import (
	"cmp"
	_ "embed"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// This file suggests the property that a misspelt name was meant to be. Submissions are checked too, and they can have
// any number of properties, so the work is bounded: by maxEdits for each comparison, by maxSpellChecks for each
// configuration, and by a cache.

// sparkKeys lists the properties that Spark 3.5.1 and 4.0.1 register, and some that they only read. It is
// sorted, omits the prefix "spark.", and leaves out the properties of other cluster managers.
//
//go:embed sparkkeys.txt
var sparkKeys string

// sparkNames has the full names in sparkKeys, in the same order.
var sparkNames = func() []string {
	names := strings.Fields(sparkKeys)
	for i, name := range names {
		names[i] = "spark." + name
	}
	return names
}()

// sparkNameSet is the set of the names in sparkNames, and sparkNamesLower has them in lower case, at the same
// indexes.
var sparkNameSet, sparkNamesLower = func() (set map[string]bool, lower []string) {
	set = make(map[string]bool, len(sparkNames))
	for _, name := range sparkNames {
		set[name] = true
		lower = append(lower, strings.ToLower(name))
	}
	return set, lower
}()

// openFamilies are the prefixes that Misspellings skips, because users choose the names in them, or because they have a
// table of their own.
var openFamilies = []string{MesosPrefix, "spark.hadoop.", "spark.executorEnv.", "spark.sql.catalog.", "spark.kubernetes.", "spark.yarn."}

// maxSpellChecks is the maximum number of unknown names in one configuration that are compared with all of Spark's.
const maxSpellChecks = 64

// Misspelling is a name and the Spark property that was most likely meant.
type Misspelling struct{ Name, Meant string }

// Misspellings returns the likely misspellings of Spark's properties in conf, sorted by name. Applications may
// define their own properties, so an unknown name is not a mistake in itself. If there are more than maxSpellChecks,
// it checks those that share the longest prefix with one of Spark's.
func Misspellings(conf Conf) (found []Misspelling) {
	unknown := make([]string, 0, 16)
	for name := range conf.m {
		if mayBeMisspelt(name) {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > maxSpellChecks {
		unknown = mostSimilar(unknown)
	}
	for _, name := range unknown {
		if meant := cachedNearestOfSpark(name); meant != "" {
			found = append(found, Misspelling{name, meant})
		}
	}
	slices.SortFunc(found, func(a, b Misspelling) int { return strings.Compare(a.Name, b.Name) })
	return found
}

// mayBeMisspelt reports whether name is worth a spell check: Spark does not know it, it is not in an open family, and
// it is not overly long.
func mayBeMisspelt(name string) bool {
	return len(name) <= 100 && !sparkNameSet[name] &&
		!slices.ContainsFunc(openFamilies, func(f string) bool { return strings.HasPrefix(name, f) })
}

// mostSimilar returns the maxSpellChecks names that share the longest prefix with one of Spark's. names must have at
// least that many.
func mostSimilar(names []string) []string {
	type candidate struct {
		name   string
		shared int
	}
	candidates := make([]candidate, len(names))
	for i, name := range names {
		candidates[i].name = name
		// In a sorted list, the longest common prefix is that with one of the two neighbours.
		at, _ := slices.BinarySearch(sparkNames, name)
		for _, neighbour := range sparkNames[max(at-1, 0):min(at+1, len(sparkNames))] {
			candidates[i].shared = max(candidates[i].shared, commonPrefixLen(name, neighbour))
		}
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Or(b.shared-a.shared, strings.Compare(a.name, b.name)) })
	best := make([]string, maxSpellChecks)
	for i := range best {
		best[i] = candidates[i].name
	}
	return best
}

// cachedNearestOfSpark is nearestOfSpark with a cache, because most submissions use the same names as earlier ones.
// Clients choose the names, so the cache is cleared whenever it gets large.
func cachedNearestOfSpark(name string) string {
	if near, found := nearestNames.Load(name); found {
		return near.(string)
	}
	near := nearestOfSpark(name)
	if nearestCount.Add(1) > 4096 {
		nearestNames.Clear()
		nearestCount.Store(0)
	}
	nearestNames.Store(strings.Clone(name), near) // don't keep a large request alive through its substring
	return near
}

// The cache of cachedNearestOfSpark.
var (
	nearestNames sync.Map     // maps a name to its result
	nearestCount atomic.Int32 // roughly the number of entries
)

// nearestOfSpark returns the property of Spark that name was most likely meant to be, or "". It ignores case.
func nearestOfSpark(name string) string {
	near, fewestEdits := "", maxEdits+1
	name = strings.ToLower(name)
	for i, known := range sparkNamesLower {
		if n := editDistance(name, known, fewestEdits); n < fewestEdits {
			near, fewestEdits = sparkNames[i], n
		}
	}
	if len(near) < len("spark.")+8 && fewestEdits == 2 {
		return "" // two edits can turn a short name into a different word
	}
	return near
}

// ShuffleMisspellings returns the unknown names in conf that seem to be meant for the shuffle service, sorted.
// Meant is empty if no property is similar.
func ShuffleMisspellings(conf Conf) (found []Misspelling) {
	const prefix = "spark.shuffle.service."
	var known []string
	for _, k := range declared {
		if strings.HasPrefix(k.Name, prefix) {
			known = append(known, k.Name)
		}
	}
	for _, name := range slices.Sorted(conf.Keys()) {
		if !mayBeMisspelt(name) || slices.ContainsFunc(declared, func(k Key) bool { return k.Name == name }) {
			continue
		}
		if meant := Nearest(name, slices.Values(known)); meant != "" || strings.HasPrefix(name, prefix) {
			found = append(found, Misspelling{name, meant})
		}
	}
	return found
}

// maxEdits is the maximum number of edits between a misspelt name and a
// suggestion.
const maxEdits = 2

// Nearest returns the first of the known names that has the smallest edit distance from name, ignoring case. It returns
// "" if none is within maxEdits.
func Nearest(name string, known iter.Seq[string]) string {
	best, fewestEdits := "", maxEdits+1
	name = strings.ToLower(name)
	for k := range known {
		if n := editDistance(name, strings.ToLower(k), fewestEdits); n < fewestEdits {
			best, fewestEdits = k, n
		}
	}
	return best
}

// exactKeyNames yields the names of the `spark.mesos.*` keys, except those of families.
func exactKeyNames(yield func(string) bool) {
	for _, k := range keyTable {
		if !k.Prefix() && !yield(k.Name) {
			return
		}
	}
}

// editDistance returns how many characters must be inserted, deleted, replaced or
// swapped with their neighbour to turn a into b, but at most limit.
// It only tries the edits that are possible at the first difference, which is fast for small limits.
func editDistance(a, b string, limit int) int {
	if len(a)-len(b) >= limit || len(b)-len(a) >= limit {
		return limit
	}
	prefixLen := commonPrefixLen(a, b)
	if a, b = a[prefixLen:], b[prefixLen:]; a == "" || b == "" {
		return len(a) + len(b)
	}
	// Try a replacement, a deletion, an insertion and a swap. The best result so far is the limit for the next.
	restEdits := limit - 1
	restEdits = editDistance(a[1:], b[1:], restEdits)
	restEdits = editDistance(a[1:], b, restEdits)
	restEdits = editDistance(a, b[1:], restEdits)
	if len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] {
		restEdits = editDistance(a[2:], b[2:], restEdits)
	}
	return 1 + restEdits
}

// commonPrefixLen returns the number of bytes at the start of a and b that are the same.
func commonPrefixLen(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
