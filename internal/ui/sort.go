package ui

import (
	"cmp"
	"slices"
	"strings"
)

// Tables are sorted on the server. The order is part of the URL, so it needs no script and survives a refresh.

// sortParameter is the prefix of the query parameters that sort tables: sort-TABLE=COLUMN. A minus sign before the
// column reverses the order.
const sortParameter = "sort-"

// comparisons maps the name of each sortable column to the function that compares two rows of type R by that column.
type comparisons[R any] map[string]func(a, b R) int

// byText returns a comparison of rows by a text, in natural order.
func byText[R any](text func(R) string) func(a, b R) int {
	return func(a, b R) int { return compareNaturally(text(a), text(b)) }
}

// byNumber returns a comparison of rows by a number.
func byNumber[R any, N cmp.Ordered](value func(R) N) func(a, b R) int {
	return func(a, b R) int { return cmp.Compare(value(a), value(b)) }
}

// sorting describes how one table is sorted. The templates use it to draw the table's headings.
type sorting struct {
	// Note warns that other rows exist, which were not sorted with those shown.
	Note string

	request    *pageRequest
	table      string
	column     string // empty for the table's default order
	descending bool
}

// sortRows sorts the rows of a table in place, as the request asks. Equal rows keep their order, and an unknown column
// is ignored. partial means that the list has more rows than these, which the table then warns about.
func sortRows[R any](pr *pageRequest, table string, rows []R, by comparisons[R], partial bool) sorting {
	column, descending := strings.CutPrefix(pr.req.URL.Query().Get(sortParameter+table), "-")
	compare := by[column]
	if compare == nil {
		return sorting{request: pr, table: table}
	}
	slices.SortStableFunc(rows, func(a, b R) int {
		if descending {
			return compare(b, a)
		}
		return compare(a, b)
	})
	s := sorting{request: pr, table: table, column: column, descending: descending}
	if partial {
		s.Note = "Only the rows shown here are sorted, not the whole list."
	}
	return s
}

// sortParams returns the request's sort parameters, which the search forms repeat in hidden inputs.
func (pr *pageRequest) sortParams() map[string]string {
	all := make(map[string]string)
	for name, values := range pr.req.URL.Query() {
		if strings.HasPrefix(name, sortParameter) {
			all[name] = values[0]
		}
	}
	return all
}

// heading is the heading of a column, with the link that sorts by it.
type heading struct {
	Text, Class string
	ID, Link    string
	Order       string // the value of aria-sort
}

// Heading returns the heading of a column. Its link cycles from the default order to the ascending one, then to the
// descending one, and back. The link's fragment is the ID of the heading, so that the keyboard's focus stays there.
func (s sorting) Heading(column, text, class string) heading {
	h := heading{Text: text, Class: class, ID: sortParameter + s.table + "-" + column}
	next := column
	switch {
	case column == s.column && s.descending:
		h.Order, next = "descending", ""
	case column == s.column:
		h.Order, next = "ascending", "-"+column
	}
	h.Link = s.request.root() + s.request.linkWith(sortParameter+s.table, next) + "#" + h.ID
	return h
}

// compareNaturally compares texts regardless of case, and the numbers in them by value: "job-9" comes before "job-10".
func compareNaturally(a, b string) int {
	a, b = strings.ToLower(a), strings.ToLower(b)
	for a != "" && b != "" {
		restA, restB := strings.TrimLeft(a, "0123456789"), strings.TrimLeft(b, "0123456789")
		var order int
		if len(restA) < len(a) && len(restB) < len(b) {
			// Both texts begin with a number. Without leading zeros, the longer number is the larger one. Comparing the
			// digits as text cannot overflow.
			x, y := strings.TrimLeft(a[:len(a)-len(restA)], "0"), strings.TrimLeft(b[:len(b)-len(restB)], "0")
			order = cmp.Or(cmp.Compare(len(x), len(y)), strings.Compare(x, y))
			a, b = restA, restB
		} else {
			order = cmp.Compare(a[0], b[0])
			a, b = a[1:], b[1:]
		}
		if order != 0 {
			return order
		}
	}
	return cmp.Compare(len(a), len(b))
}
