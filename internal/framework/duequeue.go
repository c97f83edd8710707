package framework

import (
	"container/heap"
	"time"
)

// dueQueue is a priority queue of timers with at most one entry per task. Adding, rescheduling and removing an entry
// take O(log n), which matters because there may be thousands of tasks and every change to one of them touches the
// queue. It is not safe for concurrent use.
//
// Invariant: byTask and heap hold the same entries, and heap[e.index] == e for each entry e.
type dueQueue[T any] struct {
	byTask map[string]*dueEntry[T]
	heap   dueHeap[T]
}

// dueEntry is the timer of one task, with the caller's value.
type dueEntry[T any] struct {
	task  string
	due   time.Time
	value T
	index int // position in the heap, for heap.Fix and heap.Remove
}

func newDueQueue[T any]() *dueQueue[T] {
	return &dueQueue[T]{byTask: make(map[string]*dueEntry[T])}
}

// get returns the entry of a task, or nil.
func (q *dueQueue[T]) get(task string) *dueEntry[T] { return q.byTask[task] }

// put adds an entry for a task, or replaces the task's existing entry.
func (q *dueQueue[T]) put(task string, due time.Time, value T) {
	if e := q.byTask[task]; e != nil {
		e.due, e.value = due, value
		heap.Fix(&q.heap, e.index)
		return
	}
	e := &dueEntry[T]{task: task, due: due, value: value}
	q.byTask[task] = e
	heap.Push(&q.heap, e)
}

// remove removes the entry of a task, if there is one.
func (q *dueQueue[T]) remove(task string) {
	if e := q.byTask[task]; e != nil {
		delete(q.byTask, task)
		heap.Remove(&q.heap, e.index)
	}
}

// popDue removes and returns the entries that are due, earliest first.
func (q *dueQueue[T]) popDue(now time.Time) (due []*dueEntry[T]) {
	for len(q.heap) > 0 && !q.heap[0].due.After(now) {
		e := heap.Pop(&q.heap).(*dueEntry[T])
		delete(q.byTask, e.task)
		due = append(due, e)
	}
	return due
}

// nextDue returns when the earliest entry is due. ok is false if the queue is empty.
func (q *dueQueue[T]) nextDue() (due time.Time, ok bool) {
	if len(q.heap) == 0 {
		return time.Time{}, false
	}
	return q.heap[0].due, true
}

// rescheduleAll makes all entries due at the same time, and calls change on the value of each.
func (q *dueQueue[T]) rescheduleAll(due time.Time, change func(*T)) {
	for _, e := range q.heap { // with equal times, any order is a valid heap
		e.due = due
		change(&e.value)
	}
}

// dueHeap implements heap.Interface as a min-heap by due time. It keeps dueEntry.index up to date.
type dueHeap[T any] []*dueEntry[T]

func (h dueHeap[T]) Len() int           { return len(h) }
func (h dueHeap[T]) Less(i, j int) bool { return h[i].due.Before(h[j].due) }

func (h dueHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *dueHeap[T]) Push(x any) {
	e := x.(*dueEntry[T])
	e.index = len(*h)
	*h = append(*h, e)
}

func (h *dueHeap[T]) Pop() any {
	old := *h
	last := len(old) - 1
	e := old[last]
	old[last] = nil
	*h = old[:last]
	return e
}
