package query

import (
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Webhooks describes the webhooks, without their URLs and secrets.
func Webhooks(v *fsm.View) api.WebhookList {
	list := api.WebhookList{Webhooks: []api.Webhook{}}
	for h := range v.Webhooks {
		listed := len(h.Waiting.GetNotices()) + len(h.Sending.GetNotices())
		list.Webhooks = append(list.Webhooks, api.Webhook{
			Queue: h.Queue, ChangedBy: h.ChangedBy, ChangedAt: Time(h.ChangedMs), Problem: h.Problem, FailingSince: OptionalTime(h.FailingMs),
			Undelivered: uint64(listed) + h.Waiting.GetOmitted() + h.Sending.GetOmitted(),
		})
	}
	return list
}

// FailingWebhooks returns a warning for each webhook whose latest delivery has failed.
func FailingWebhooks(v *fsm.View) (warnings []string) {
	for h := range v.Webhooks {
		if h.Problem != "" {
			warnings = append(warnings, fmt.Sprintf("the webhook of queue '%s' has been failing since %s UTC: %s; "+
				"see 'ha-dispatcher queue webhook list'", h.Queue, Time(h.FailingMs).Format(time.DateTime), h.Problem))
		}
	}
	return warnings
}
