// Package scheduler is a client of Mesos' v1 scheduler API, for schedulers that run on
// several nodes, one of which is the leader.
//
// A Client subscribes to the leading master, delivers what it sends as one ordered stream of
// Events, and has a method for each call:
//
//	client, err := scheduler.New(scheduler.Config{Master: "mesos://m1:5050,m2:5050", Framework: info})
//	go func() { done <- client.Run(ctx) }()
//	for event := range client.Events() { … }
//	err = <-done
//
// # Guarantees
//
// Fencing: Mesos allows one scheduler per framework. A SUBSCRIBE closes the previous stream of
// the same framework id, and the master then refuses all calls with the old Mesos-Stream-Id. So
// a new leader cuts off the old one, even before the old one learns that it was replaced. The
// client also refuses calls on offers that do not belong to the current subscription, with
// ErrStaleOffer, without sending them.
//
// No fighting: since the last subscriber wins, the loser must not subscribe again. "Framework
// failed over" ends Run with ErrFailedOver. The client also calls Gate before every SUBSCRIBE,
// and again after the response, because a SUBSCRIBE can be delayed while the leader changes. A
// node that gets ErrFailedOver but is still the leader creates a new Client.
//
// Explicit acknowledgement: Mesos repeats a status update until it is acknowledged. The client
// never does that by itself. Commit the status first, then call Acknowledge: if the node
// crashes in between, Mesos repeats the update.
//
// Stable id: the client keeps the framework id of the first SUBSCRIBED event. If Mesos has
// removed the framework, Run ends with ErrFrameworkRemoved. It never takes a new id by itself,
// because running tasks would be orphaned.
//
// Heartbeats: if the master is silent for Config.HeartbeatMisses intervals, the client
// reconnects. Time in which the client waits for the reader of Events does not count.
//
// # mesos-go
//
// Messages, call builders and codecs come from mesos-go. Its scheduler client (httpsched,
// controller) is not used, because it holds one mutex during SUBSCRIBE and all redirects, omits
// the framework id if the failover timeout is zero, ignores missing heartbeats, retries without
// jitter, subscribes again after "Framework failed over", and sends calls on whatever stream is
// current. Its RecordIO reader is limited to 4 MiB and panics on a length of 2⁶³.
//
// The client does not use HTTP proxies from the environment.
package scheduler
