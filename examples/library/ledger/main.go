// Command ledger keeps accounts on several nodes. docs/library/services.md explains how to run it.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net/http"
	"time"

	"example.com/library/ledger/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// Version numbers this program's releases. A new program can leave it out.
var base = raftstore.Config{MachineName: "ledger", Version: 2, BackgroundSnapshots: true, Setup: raftstore.SetupWith((*ledger).init)}

var webhook = flag.String("webhook", "", "`URL` that receives each booking; without it, they wait in the outbox")

func main() {
	operator.Main(operator.Service[ledger]{
		Config: base,
		Kinds:  &kinds,
		Routes: []httpapi.Route{
			httpapi.Kind(api.Deposit, deposit), httpapi.Kind(api.Reserve, reserve), httpapi.Kind(api.Settle, settle),
			httpapi.Kind(api.Subscribe, subscribe), httpapi.Kind(api.Erase, erase), httpapi.Query(api.Statement, (*ledger).statement),
			httpapi.WatchResults(api.Incoming, func(account string) []string { return []string{account} }),
		},
		Handlers: map[string]operator.Handler[ledger]{"GET /accounts/{name}": showAccount},
		Workers:  []operator.Worker[ledger]{sendWebhooks},
	})
}

func showAccount(w http.ResponseWriter, r *http.Request, node *raftstore.Node[ledger], _ string) {
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	var a api.Account
	err := node.Read(ctx, func(l *ledger) { a = l.Accounts[r.PathValue("name")] })
	operator.Respond(w, a, err)
}

func sendWebhooks(ctx context.Context, node *raftstore.Node[ledger]) error {
	if *webhook == "" {
		return nil
	}
	return webhooks.Run(ctx, node, post, outbox.Options{})
}

// post delivers a booking. It follows no redirect, which could turn the request into a GET.
func post(ctx context.Context, m outbox.Message[api.Booking]) error {
	body, _ := json.Marshal(m.Body) // the outbox has checked it
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, *webhook, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {receiverKey(m)}}
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return errors.New(response.Status)
	}
	return nil
}
