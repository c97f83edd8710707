// Package claim has opaque wrappers for two types of the planner. Public packages pass the planner's claims and its
// board to each other through exported signatures, and the wrappers keep the planner's details out of that API. The
// package cannot move, because its path is part of those signatures.
//
// A claim sets room aside for a waiting job, so that smaller jobs cannot starve it. The logic is in
// internal/shared/planner.
package claim

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
)

type (
	// List holds the claims that one plan passes on to the next. The zero value has none.
	List struct{ claims map[string]*planner.Claim }
	// Handle refers to a board, the leader's stateful side of the planner. The zero value refers to none.
	Handle struct{ board *board.Board }
)

// ListOf wraps the claims of a plan, which are keyed by job. It does not copy the map.
func ListOf(claims map[string]*planner.Claim) List { return List{claims} }

// In returns the claims that l wraps, or nil.
func In(l List) map[string]*planner.Claim { return l.claims }

// HandleOf wraps b.
func HandleOf(b *board.Board) Handle { return Handle{b} }

// BoardOf returns the board that h refers to, or nil.
func BoardOf(h Handle) *board.Board { return h.board }
