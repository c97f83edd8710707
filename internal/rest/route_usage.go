package rest

import (
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// getUsage handles GET /v1/usage. CSV has no place for what is missing, so that goes into headers.
func (x *exchange) getUsage() {
	parameters := x.r.URL.Query()
	format := parameters.Get("format")
	f := rejectUnknown(parameters, "month", "from", "to", "by", "queue", "user", "format", query.CacheBuster)
	if format != "" && format != "json" && format != "csv" {
		f = badRequest("format must be json or csv")
	}
	if f != nil {
		x.fail(f)
		return
	}
	v, ok := x.readView()
	if !ok {
		return
	}
	get := parameters.Get
	q := api.UsageQuery{Month: get("month"), From: get("from"), To: get("to"), By: get("by"), Queue: get("queue"), User: get("user")}
	switch report, err := query.UsageReport(v, q, time.Now()); {
	case err != nil:
		x.fail(badRequest("%v", err))
	case format == "csv":
		for _, m := range report.Missing {
			x.w.Header().Add("X-Usage-Missing", m.Kind+": "+m.Text)
		}
		x.w.Header().Set("Content-Disposition", `attachment; filename="usage-`+report.From+"-to-"+report.To+`.csv"`)
		x.replyAs([]string{"text/csv;charset=utf-8"}, http.StatusOK, query.UsageCSV(report))
	default:
		x.replyJSON(report)
	}
}
