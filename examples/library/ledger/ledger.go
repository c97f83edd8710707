package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// ledger is the replicated state.
type ledger struct {
	Accounts map[string]account
	Holds    map[int64]hold
	LastHold int64
	Timers   raftstore.Timers[raftstore.Command]
}

type account struct {
	Available, Held int64  // in cents
	LastBooking     string // a date in UTC
}

// hold reserves money for a payment until it is settled, or times out.
type hold struct {
	From, To string
	Cents    int64
}

var (
	kinds   raftstore.Kinds[ledger]
	deposit = raftstore.Register(&kinds, "deposit", (*ledger).deposit)
	reserve = raftstore.Register(&kinds, "reserve", (*ledger).reserve)
	settle  = raftstore.Register(&kinds, "settle", (*ledger).settle)
)

// maxCents keeps balances far from an overflow.
const maxCents = 1e12

var errAmount = errors.New("an amount must be positive, and a balance at most 1,000,000,000,000 cents")

func (l *ledger) init() {
	if l.Accounts == nil {
		l.Accounts, l.Holds = map[string]account{}, map[int64]hold{}
	}
}

type depositArgs struct {
	raftstore.Dated // adds WallTime, the leader's clock
	Account         string
	Cents           int64
}

func (l *ledger) deposit(d depositArgs) (account, error) {
	if d.Cents < 1 || d.Cents > maxCents-l.Accounts[d.Account].Available {
		return account{}, errAmount
	}
	return l.book(d.Account, d.Cents, 0, d.WallTime), nil
}

type reserveArgs struct {
	raftstore.Timed // adds Now, the log time
	raftstore.Dated
	hold
	Seconds uint16 // until the hold times out
}

// reserve returns the number of a new hold.
func (l *ledger) reserve(r reserveArgs) (int64, error) {
	switch {
	case r.Cents < 1:
		return 0, errAmount
	case r.Cents > l.Accounts[r.From].Available:
		return 0, errors.New("insufficient funds")
	}
	l.LastHold++
	l.Holds[l.LastHold] = r.hold
	l.book(r.From, -r.Cents, r.Cents, r.WallTime)
	timeout := r.Now.Add(time.Duration(r.Seconds) * time.Second)
	l.Timers.Set(fmt.Sprint(l.LastHold), timeout, settle.Command(settleArgs{Hold: l.LastHold}))
	return l.LastHold, nil
}

type settleArgs struct {
	raftstore.Dated
	Hold int64
	Pay  bool // otherwise, the money goes back
}

// settle ends a hold, and returns the account that has got the money.
func (l *ledger) settle(s settleArgs) (account, error) {
	h, open := l.Holds[s.Hold]
	if !open {
		return account{}, errors.New("there is no such hold; it may have timed out")
	}
	delete(l.Holds, s.Hold)
	l.Timers.Cancel(fmt.Sprint(s.Hold))
	l.book(h.From, 0, -h.Cents, s.WallTime)
	if s.Pay {
		return l.book(h.To, h.Cents, 0, s.WallTime), nil
	}
	return l.book(h.From, h.Cents, 0, s.WallTime), nil
}

func (l *ledger) book(name string, available, held int64, at time.Time) account {
	a := l.Accounts[name]
	l.Accounts[name] = account{a.Available + available, a.Held + held, at.Format(time.DateOnly)}
	return l.Accounts[name]
}
