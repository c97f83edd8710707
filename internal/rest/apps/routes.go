package apps

import (
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/routing"
)

// Short names for the route table.
type (
	handler = func(Exchange) error
	methods = map[string]handler
)

// routes returns all routes of client mode. docs/openapi.yaml describes the same ones, and a test in package rest
// compares them.
//
// An application's secret opens every route below its own /v1/apps/{id}, whatever the Role. So fsm.RoleOperate here
// means that only the driver and operators may use the route. force-stop is the exception: its handler rejects the
// driver.
func (s *Service) routes() []routing.Route[Exchange] {
	get := func(h handler) methods { return methods{http.MethodGet: h, http.MethodHead: h} }
	post := func(h handler) methods { return methods{http.MethodPost: h} }
	return []routing.Route[Exchange]{
		{
			Name: "apps", Path: "/v1/apps", Parameters: []string{"consistency", "wait"}, Role: fsm.RoleSubmit, Readable: true,
			Methods: methods{http.MethodGet: s.List, http.MethodHead: s.List, http.MethodPost: s.Register},
		},
		{
			Name: "app", Path: "/v1/apps/{id}", Parameters: []string{"reason"}, Role: fsm.RoleSubmit, Readable: true,
			Methods: methods{http.MethodGet: s.Get, http.MethodHead: s.Get, http.MethodDelete: withServerExchange(s.endIfOwner)},
			Event:   fsm.JournalAppStopped,
		},
		{
			Name: "app-force-stop", Path: "/v1/apps/{id}/force-stop", Parameters: []string{"reason"}, Role: fsm.RoleOperate,
			Methods: post(s.forceEnd), Event: fsm.JournalAppStopped,
		},
		{Name: "app-executors", Path: "/v1/apps/{id}/executors", Role: fsm.RoleRead, Methods: get(s.Executors)},
		{
			Name: "executor-logs", Path: "/v1/apps/{id}/executors/{executor}/logs", Role: fsm.RoleRead, Private: true, Stream: true,
			Methods: methods{http.MethodGet: withServerExchange(executorLogs)},
		},
		{
			Name: "executor-failure", Path: "/v1/apps/{id}/executors/{executor}/failure", Role: fsm.RoleRead,
			Methods: get(withServerExchange(s.executorFailure)),
		},
		{
			Name: "app-events", Path: "/v1/apps/{id}/events", Role: fsm.RoleOperate, Stream: true,
			Methods: methods{http.MethodGet: s.Events}, NoAudit: true,
		},
		{Name: "app-totals", Path: "/v1/apps/{id}/totals", Role: fsm.RoleOperate, Methods: methods{http.MethodPut: s.SetTotals}},
		{Name: "app-kill", Path: "/v1/apps/{id}/kill", Role: fsm.RoleOperate, Methods: post(s.Kill)},
		{
			Name: "app-exclude", Path: "/v1/apps/{id}/exclude", Role: fsm.RoleOperate,
			Methods: post(s.Exclude), Event: fsm.JournalHostExcluded,
		},
		{
			Name: "app-admit", Path: "/v1/apps/{id}/admit", Role: fsm.RoleOperate,
			Methods: post(s.Admit), Event: fsm.JournalHostAdmitted,
		},
		{
			Name: "app-tasks", Path: "/v1/apps/{id}/tasks", Role: fsm.RoleOperate, Stream: true,
			Methods: post(withServerExchange(s.streamTasks)), NoAudit: true,
		},
		{
			Name: "app-tasks-answer", Path: "/v1/apps/{id}/tasks/answer", Role: fsm.RoleOperate,
			Methods: post(s.answerTasks), NoAudit: true, Large: true,
		},
		{Name: "app-heartbeat", Path: "/v1/apps/{id}/heartbeat", Role: fsm.RoleOperate, Methods: post(s.Heartbeat), NoAudit: true},
	}
}

// serverExchange is the Exchange that a routing.Server passes to its handlers.
type serverExchange interface {
	Exchange
	routing.Exchange
}

// withServerExchange adapts a handler that needs more than the public Exchange offers. The type assertion holds,
// because routes are mounted only on a routing.Server.
func withServerExchange(h func(serverExchange) error) handler {
	return func(x Exchange) error { return h(x.(serverExchange)) }
}
