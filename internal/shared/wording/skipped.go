package wording

import (
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// QueueDeniedProblem begins the problem of a schedule whose queue refuses its runs. Released nodes send the same words.
const QueueDeniedProblem = "its runs are skipped, because its owner may not use its queue"

// NotStarted counts the runs that a schedule has missed or skipped.
// Scripts parse this text, so it names the queue only if that has refused runs. Before command set 10, only the problem shows that.
func NotStarted(s *api.Schedule) string {
	text := fmt.Sprintf("%d missed, %d skipped because an earlier run was in progress", s.Missed, s.Skipped)
	if s.Refused > 0 || (s.Skipped > 0 && strings.Contains(s.Problem, QueueDeniedProblem)) {
		text += " or the queue refused them"
	}
	return text
}
