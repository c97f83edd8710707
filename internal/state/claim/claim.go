// Package claim has the types in which public packages pass on the planner's claims, and which keep their details
// out of the API. It cannot move, because exported signatures use these types.
//
// The logic of claims is in internal/shared/planner.
package claim

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
)

type (
	// List is what one plan passes on to the next.
	List struct{ claims map[string]*planner.Claim }
	// Handle refers to a board, unless it is zero.
	Handle struct{ board *board.Board }
)

// ListOf wraps the claims of a plan, by job.
func ListOf(claims map[string]*planner.Claim) List { return List{claims} }

// In returns the claims in a list, or nil.
func In(l List) map[string]*planner.Claim { return l.claims }

// HandleOf wraps a board.
func HandleOf(b *board.Board) Handle { return Handle{b} }

// BoardOf returns the board of a handle, or nil.
func BoardOf(h Handle) *board.Board { return h.board }
