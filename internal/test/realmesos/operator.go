package realmesos

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// The functions in this file perform operator actions on the Mesos at a URL, which may be an embedded one.

// ScheduleMaintenance replaces the maintenance schedule: all agents on 127.0.0.1 go down
// at begin, for an hour. A zero time empties the schedule.
func ScheduleMaintenance(ctx context.Context, url string, begin time.Time) error {
	return ScheduleMaintenanceOf(ctx, url, "127.0.0.1", begin)
}

// ScheduleMaintenanceOf is like ScheduleMaintenance, for the agents with this host name.
func ScheduleMaintenanceOf(ctx context.Context, url, hostname string, begin time.Time) error {
	window := ""
	if !begin.IsZero() {
		window = fmt.Sprintf(`{"machine_ids": [{"hostname": %q, "ip": "127.0.0.1"}],
			"unavailability": {"start": {"nanoseconds": %d}, "duration": {"nanoseconds": %d}}}`, hostname, begin.UnixNano(), time.Hour)
	}
	return postOperatorCall(ctx, url+"/maintenance/schedule", `{"windows": [`+window+`]}`)
}

// DrainAgent kills all of an agent's tasks, and gives it no new ones.
func DrainAgent(ctx context.Context, url, id string) error {
	return postOperatorCall(ctx, url+"/api/v1", fmt.Sprintf(`{"type": "DRAIN_AGENT", "drain_agent": {"agent_id": {"value": %q}}}`, id))
}

// DeactivateAgent lets the tasks of an agent continue, but gives it no new ones.
func DeactivateAgent(ctx context.Context, url, id string) error {
	return postOperatorCall(ctx, url+"/api/v1",
		fmt.Sprintf(`{"type": "DEACTIVATE_AGENT", "deactivate_agent": {"agent_id": {"value": %q}}}`, id))
}

// ReactivateAgent undoes DeactivateAgent and DrainAgent.
func ReactivateAgent(ctx context.Context, url, id string) error {
	return postOperatorCall(ctx, url+"/api/v1",
		fmt.Sprintf(`{"type": "REACTIVATE_AGENT", "reactivate_agent": {"agent_id": {"value": %q}}}`, id))
}

// MarkAgentGone removes an agent permanently.
func MarkAgentGone(ctx context.Context, url, id string) error {
	return postOperatorCall(ctx, url+"/api/v1", fmt.Sprintf(`{"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": %q}}}`, id))
}

// postOperatorCall posts the JSON in call to url, and returns an error unless the status is 200.
func postOperatorCall(ctx context.Context, url, call string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(call))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("POST %s: %s: %s", url, response.Status, text)
	}
	return nil
}
