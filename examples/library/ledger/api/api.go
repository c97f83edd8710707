// Package api has the ledger's routes and their types. Clients import it, so it doesn't import raftstore.
package api

import (
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// The routes.
const (
	Deposit   remote.Kind[DepositArgs, Account]     = "deposits"
	Reserve   remote.Kind[ReserveArgs, int64]       = "holds"
	Settle    remote.Kind[SettleArgs, Account]      = "settlements"
	Subscribe remote.Kind[SubscribeArgs, time.Time] = "subscriptions"
	Erase     remote.Kind[string, struct{}]         = "erasures"
	Statement remote.Query[StatementArgs, Page]     = "statements"
	Incoming  remote.Watch[string, Account]         = "incoming"
)

// ErrFunds refuses a hold.
var ErrFunds = remote.NewRefusal(http.StatusConflict, "insufficient-funds", "insufficient funds")

// Account has a customer's money.
type Account struct {
	Available, Held int64  // in cents
	LastBooking     string // a date in UTC
	Name            string `json:",omitempty"`
}

// WatchTopics lets Incoming select one account.
func (a Account) WatchTopics() []string { return []string{a.Name} }

// DepositArgs adds money to an account.
type DepositArgs struct {
	remote.Dated // adds WallTime, the leader's clock
	Account      string
	Cents        int64
}

// Hold reserves money for a payment until it is settled, or times out.
type Hold struct {
	From, To string
	Cents    int64
}

// ReserveArgs creates a hold.
type ReserveArgs struct {
	remote.Timed // adds Now, the log time
	remote.Dated
	Hold
	Seconds uint16 // until the hold times out
}

// SettleArgs ends a hold.
type SettleArgs struct {
	remote.Dated
	Hold int64
	Pay  bool // otherwise, the money goes back
}

// SubscribeArgs makes an account pay a monthly fee.
type SubscribeArgs struct {
	remote.Timed
	remote.Dated
	Account string
}

// BookingKey sorts each account's bookings by date.
type BookingKey struct {
	Account string
	At      time.Time
	Number  int
}

// Change is what a booking has added to an account, in cents.
type Change struct {
	Available, Held int64
	Invoice         string `json:",omitempty"` // only for a fee
}

// Booking is a line of a statement, and the body of a webhook.
type Booking = ordered.Entry[BookingKey, Change]

// StatementArgs selects an account's bookings.
type StatementArgs struct {
	Account     string
	From, Until time.Time   // both optional; Until is not included
	After       *BookingKey // the previous page's Next
}

// Page is a part of a statement.
type Page struct {
	Bookings []Booking
	Next     *BookingKey // nil on the last page
}
