package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"example.com/library/ledger/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// ledger is the replicated state.
type ledger struct {
	Accounts map[string]api.Account
	Holds    map[int64]api.Hold
	LastHold int64
	Timers   raftstore.Timers[raftstore.Command]
	Bookings ordered.Map[api.BookingKey, api.Change]
	Webhooks outbox.Outbox[api.Booking]
	// ErasedBookings keeps the numbers of bookings from repeating.
	ErasedBookings int
}

var (
	kinds   raftstore.Kinds[ledger]
	deposit = raftstore.Register(&kinds, "deposit", (*ledger).deposit)
	reserve = raftstore.Register(&kinds, "reserve", (*ledger).reserve)
	settle  = raftstore.Register(&kinds, "settle", (*ledger).settle)
)

var webhooks = outbox.Register(&kinds, "webhook", func(l *ledger) *outbox.Outbox[api.Booking] { return &l.Webhooks })

// maxCents keeps balances far from an overflow.
const maxCents = 1e12

var errAmount = errors.New("an amount must be positive, and a balance at most 1,000,000,000,000 cents")

func (l *ledger) init() {
	if l.Accounts == nil {
		l.Accounts, l.Holds = map[string]api.Account{}, map[int64]api.Hold{}
	}
}

func (l *ledger) deposit(d api.DepositArgs) (api.Account, error) {
	if d.Cents < 1 || d.Cents > maxCents-l.Accounts[d.Account].Available {
		return api.Account{}, errAmount
	}
	return l.book(d.Account, d.Cents, 0, d.WallTime), nil
}

// reserve returns the number of a new hold.
func (l *ledger) reserve(r api.ReserveArgs) (int64, error) {
	switch {
	case r.Cents < 1:
		return 0, errAmount
	case r.Cents > l.Accounts[r.From].Available:
		return 0, api.ErrFunds
	}
	l.LastHold++
	l.Holds[l.LastHold] = r.Hold
	l.book(r.From, -r.Cents, r.Cents, r.WallTime)
	timeout := r.Now.Add(time.Duration(r.Seconds) * time.Second)
	l.Timers.Set(fmt.Sprint(l.LastHold), timeout, settle.Command(api.SettleArgs{Hold: l.LastHold}))
	return l.LastHold, nil
}

// settle ends a hold, and returns the account that has got the money.
func (l *ledger) settle(s api.SettleArgs) (api.Account, error) {
	h, open := l.Holds[s.Hold]
	if !open {
		return api.Account{}, errors.New("there is no such hold; it may have timed out")
	}
	delete(l.Holds, s.Hold)
	l.Timers.Cancel(fmt.Sprint(s.Hold))
	l.book(h.From, 0, -h.Cents, s.WallTime)
	if s.Pay {
		return l.book(h.To, h.Cents, 0, s.WallTime), nil
	}
	return l.book(h.From, h.Cents, 0, s.WallTime), nil
}

func (l *ledger) book(name string, available, held int64, at time.Time) api.Account {
	return l.bookChange(name, api.Change{Available: available, Held: held}, at)
}

func (l *ledger) bookChange(name string, c api.Change, at time.Time) api.Account {
	key := api.BookingKey{Account: name, At: at, Number: l.Bookings.Len() + l.ErasedBookings + 1}
	l.Bookings.Set(key, c)
	l.Webhooks.Add(name, api.Booking{Key: key, Value: c})
	a := l.Accounts[name]
	a = api.Account{Name: name, Available: a.Available + c.Available, Held: a.Held + c.Held, LastBooking: at.Format(time.DateOnly)}
	l.Accounts[name] = a
	return a
}

// receiverKey returns the key by which the receiver of a webhook recognizes a repetition. After a restore, a timer adds its message again
// with a new ID, so an invoice takes precedence.
func receiverKey(m outbox.Message[api.Booking]) string { return cmp.Or(m.Body.Value.Invoice, m.ID) }

const pageSize = 100

func (l *ledger) statement(s api.StatementArgs) (api.Page, error) {
	bookings := l.Bookings.Prefix(s.Account).AtLeast(api.BookingKey{Account: s.Account, At: s.From})
	if !s.Until.IsZero() {
		bookings = bookings.Below(api.BookingKey{Account: s.Account, At: s.Until})
	}
	page, next := bookings.Page(s.After, pageSize)
	return api.Page{Bookings: page, Next: next}, nil
}
