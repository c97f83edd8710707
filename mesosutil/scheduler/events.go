package scheduler

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// Event is one of the Event… types of this package. The receiver owns it and
// may keep it.
type Event interface{ event() }

type (
	// EventSubscribed starts a subscription. Commit FrameworkID before using
	// the first offer. A new subscription starts without offers, and with suppressed
	// roles only if Config.Suppressed is set. Mesos keeps the filters of declined
	// offers if the previous scheduler was still connected; Revive clears them.
	// Reconcile after each subscription.
	EventSubscribed struct {
		FrameworkID       string
		Master            *mesos.MasterInfo // nil if the master did not send it
		MasterURL         string            // base URL of the master that accepted
		HeartbeatInterval time.Duration
		// Resubscribed is false only for the first subscription of this Client.
		Resubscribed bool
	}
	// EventDisconnected reports that the subscription was lost. The client is already
	// trying to subscribe again.
	EventDisconnected struct{ Err error }
	// EventOffers contains resources to accept or decline; never empty.
	EventOffers struct{ Offers []mesos.Offer }
	// EventRescind invalidates an offer.
	EventRescind struct{ OfferID string }
	// EventInverseOffers asks for resources back for maintenance.
	EventInverseOffers struct{ Offers []mesos.InverseOffer }
	// EventRescindInverse invalidates an inverse offer.
	EventRescindInverse struct{ OfferID string }
	// EventUpdate is a task's status. Mesos repeats a status with a UUID until
	// Client.Acknowledge; commit it first.
	EventUpdate struct{ Status mesos.TaskStatus }
	// EventMessage is data from an executor, delivered at most once.
	EventMessage struct {
		AgentID, ExecutorID string
		Data                []byte
	}
	// EventFailure reports that an executor ended (ExecutorID is set) or that
	// an agent was removed (ExecutorID is ""). Status updates report the
	// consequences for tasks.
	EventFailure struct {
		AgentID, ExecutorID string
		Status              *int // the executor's exit status, as from waitpid(2), if known
	}
	// EventError is an error reported by the master. If it ends Run, Run
	// returns it instead.
	EventError struct{ Message string }
)

func (EventSubscribed) event()     {}
func (EventDisconnected) event()   {}
func (EventOffers) event()         {}
func (EventRescind) event()        {}
func (EventInverseOffers) event()  {}
func (EventRescindInverse) event() {}
func (EventUpdate) event()         {}
func (EventMessage) event()        {}
func (EventFailure) event()        {}
func (EventError) event()          {}

// eventOf converts an event from the wire to an Event. It returns nil for unknown events, for events without a body,
// and for SUBSCRIBED, HEARTBEAT and ERROR, which the client handles itself.
func eventOf(ev *scheduler.Event) Event {
	switch {
	case ev.Type == scheduler.Event_OFFERS && ev.Offers != nil && len(ev.Offers.Offers) > 0:
		return EventOffers{Offers: ev.Offers.Offers}
	case ev.Type == scheduler.Event_RESCIND && ev.Rescind != nil:
		return EventRescind{OfferID: ev.Rescind.OfferID.Value}
	case ev.Type == scheduler.Event_INVERSE_OFFERS && ev.InverseOffers != nil && len(ev.InverseOffers.InverseOffers) > 0:
		return EventInverseOffers{Offers: ev.InverseOffers.InverseOffers}
	case ev.Type == scheduler.Event_RESCIND_INVERSE_OFFER && ev.RescindInverseOffer != nil:
		return EventRescindInverse{OfferID: ev.RescindInverseOffer.InverseOfferID.Value}
	case ev.Type == scheduler.Event_UPDATE && ev.Update != nil:
		return EventUpdate{Status: ev.Update.Status}
	case ev.Type == scheduler.Event_MESSAGE && ev.Message != nil:
		m := ev.Message
		return EventMessage{AgentID: m.AgentID.Value, ExecutorID: m.ExecutorID.Value, Data: m.Data}
	case ev.Type == scheduler.Event_FAILURE && ev.Failure != nil:
		return failureOf(ev.Failure)
	}
	return nil
}

// failureOf converts a FAILURE event, all of whose fields are optional.
func failureOf(f *scheduler.Event_Failure) EventFailure {
	out := EventFailure{AgentID: f.AgentID.GetValue(), ExecutorID: f.ExecutorID.GetValue()}
	if f.Status != nil {
		out.Status = new(int(*f.Status))
	}
	return out
}
