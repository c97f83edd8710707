package fsm

// sizeTreap is an ordered list of items, each of which stands for some drivers of one size. It is a treap: a search
// tree by key, kept balanced by being a heap by pseudorandom priority. Each node summarizes its subtree, so that a
// limit can take or skip the whole subtree in one step. The shape of the tree depends on the order of insertions, but
// the effect of fill and the result of first do not.
type sizeTreap[K interface{ compare(K) int }] struct {
	root  *treapNode[K]
	added uint64 // the number of nodes ever added, from which priorities are derived
}

// treapNode is an item of a sizeTreap: n drivers of the size each.
type treapNode[K any] struct {
	key         K
	each        Usage
	n           int
	summary     sizeSummary // summarizes the whole subtree
	priority    uint64      // at least that of its children
	left, right *treapNode[K]
}

// sizeSummary summarizes the sizes of n drivers. The minimum and the maximum are taken separately for each field of
// Usage, so they are bounds, and need not be the size of any one driver.
type sizeSummary struct {
	n                     int
	sum, minSize, maxSize Usage
}

// add merges o into s. Neither may be empty.
func (s *sizeSummary) add(o *sizeSummary) {
	s.n += o.n
	s.sum = s.sum.Plus(o.sum)
	s.minSize = minUsage(s.minSize, o.minSize)
	s.maxSize = maxUsage(s.maxSize, o.maxSize)
}

// minUsage returns the smaller of a and b in each field.
func minUsage(a, b Usage) Usage {
	return Usage{
		Running:     min(a.Running, b.Running),
		Cores:       min(a.Cores, b.Cores),
		TotalCores:  min(a.TotalCores, b.TotalCores),
		TotalMemMiB: min(a.TotalMemMiB, b.TotalMemMiB),
	}
}

// maxUsage returns the larger of a and b in each field.
func maxUsage(a, b Usage) Usage {
	return Usage{
		Running:     max(a.Running, b.Running),
		Cores:       max(a.Cores, b.Cores),
		TotalCores:  max(a.TotalCores, b.TotalCores),
		TotalMemMiB: max(a.TotalMemMiB, b.TotalMemMiB),
	}
}

// set adds or replaces an item, or removes it if n is 0.
func (l *sizeTreap[K]) set(key K, each Usage, n int) { l.root = l.setIn(l.root, key, each, n) }

// setIn implements set for the subtree at, and returns its new root. On the way back up, it rotates a child above its
// parent if the child has the higher priority.
func (l *sizeTreap[K]) setIn(at *treapNode[K], key K, each Usage, n int) *treapNode[K] {
	if at == nil {
		if n == 0 {
			return nil
		}
		l.added++
		return (&treapNode[K]{key: key, each: each, n: n, priority: splitMix64(l.added)}).updateSummary()
	}
	switch order := key.compare(at.key); {
	case order < 0:
		at.left = l.setIn(at.left, key, each, n)
		if top := at.left; top != nil && top.priority > at.priority {
			at.left = top.right
			top.right = at.updateSummary()
			at = top
		}
	case order > 0:
		at.right = l.setIn(at.right, key, each, n)
		if top := at.right; top != nil && top.priority > at.priority {
			at.right = top.left
			top.left = at.updateSummary()
			at = top
		}
	case n == 0:
		return at.left.join(at.right)
	default:
		at.each, at.n = each, n
	}
	return at.updateSummary()
}

// splitMix64 is the mixing function of the SplitMix64 generator. It turns a counter into evenly spread priorities,
// without the randomness that this package must not use.
func splitMix64(x uint64) uint64 {
	x *= 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// join joins two subtrees, either of which may be nil, and returns the root. All keys of x must come before those of y.
func (x *treapNode[K]) join(y *treapNode[K]) *treapNode[K] {
	switch {
	case x == nil:
		return y
	case y == nil:
		return x
	case x.priority > y.priority:
		x.right = x.right.join(y)
		return x.updateSummary()
	default:
		y.left = x.join(y.left)
		return y.updateSummary()
	}
}

// updateSummary recomputes the summary of x from its own item and the summaries of its children, and returns x.
func (x *treapNode[K]) updateSummary() *treapNode[K] {
	x.summary = sizeSummary{x.n, Usage{}.plus(x.each, x.n), x.each, x.each}
	if x.left != nil {
		x.summary.add(&x.left.summary)
	}
	if x.right != nil {
		x.summary.add(&x.right.summary)
	}
	return x
}

// fill has the same effect as a.take for each item of the subtree in order. It returns how many nodes it has visited.
func (x *treapNode[K]) fill(a *limitedAccount) (visited int) {
	switch {
	case x == nil:
		return 0
	case a.limitFor(x.summary.sum) == "": // all of them fit
		a.usage = a.usage.Plus(x.summary.sum)
	case a.limitFor(x.summary.minSize) != "": // none of them fits
		a.held += x.summary.n
	default:
		visited = x.left.fill(a)
		a.take(x.each, x.n)
		visited += x.right.fill(a)
	}
	return visited + 1
}

// first returns the key of the subtree's first item whose size is wanted. wanted gets the bounds of some sizes, and
// reports whether any size between them is wanted, so that first can skip whole subtrees.
func (x *treapNode[K]) first(wanted func(minSize, maxSize Usage) bool) (key K, found bool) {
	if x == nil || !wanted(x.summary.minSize, x.summary.maxSize) {
		return key, false
	}
	if key, found = x.left.first(wanted); found {
		return key, true
	}
	if wanted(x.each, x.each) {
		return x.key, true
	}
	return x.right.first(wanted)
}

// scheduleTreap has blocked schedules in the order in which they start runs, with the sizes of these runs.
type scheduleTreap struct{ sizeTreap[*Schedule] }

// replace removes *item from the treap, adds next, and sets *item to next. Either schedule may be nil.
func (l *scheduleTreap) replace(item **Schedule, next *Schedule) {
	if *item == next {
		return
	}
	if *item != nil {
		l.set(*item, Usage{}, 0)
	}
	if next != nil {
		l.set(next, next.group().pivot().requiredRoom(), 1)
	}
	*item = next
}

// compare orders schedules in a scheduleTreap. It also compares the groups, because a schedule that changes its group
// may be added for the new one before it is removed for the old one.
func (s *Schedule) compare(o *Schedule) int { //nolint:unused // sizeTreap calls it through its type parameter
	switch {
	case startsBefore(s, o):
		return -1
	case startsBefore(o, s):
		return 1
	}
	return s.group().compare(o.group())
}

// first returns the first schedule, or nil.
func (l *scheduleTreap) first() *Schedule {
	s, _ := l.root.first(func(_, _ Usage) bool { return true })
	return s
}
