package dispatcher

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file turns the notices of package fsm into messages, which webhook_send.go sends as Standard Webhooks specifies;
// see https://www.standardwebhooks.com. A webhook's URL is a secret, so no error has any part of it.

// summaryLines is how many failures of each kind the text of a summary describes. Chat tools refuse or cut long texts,
// and a frequent kind must not hide a rare one.
const summaryLines = 3

// webhookMessage returns the message for notices, which must not be empty: the only one, or else a summary. omitted counts
// further failures, and webUI is the URL that links lead to.
func webhookMessage(notices []*fsm.Notice, omitted uint64, webUI string) api.Notification {
	if len(notices) == 1 && omitted == 0 {
		return describe(notices[0], webUI)
	}
	m := api.Notification{Kind: "summary", Time: query.Time(notices[0].TimeMs), Link: webUI + "/", Count: uint64(len(notices)) + omitted}
	m.Text = fmt.Sprintf("%d failures since %s, including those below. %s", m.Count, formatTime(m.Time), m.Link)
	byKind := make(map[string]int)
	for _, n := range notices {
		one := describe(n, webUI)
		m.ID = idOf(m.ID, one.ID, omitted)
		m.Failures = append(m.Failures, one)
		byKind[n.Kind]++
		if byKind[n.Kind] <= summaryLines {
			m.Text += "\n" + one.Text
		}
	}
	return m
}

// webhookTestMessage returns a message that reports no failure.
func webhookTestMessage(queue, webUI string, now time.Time) api.Notification {
	return api.Notification{
		ID: idOf(rand.Text()), Kind: "test", Time: query.Time(now.UnixMilli()), Queue: queue, Link: webUI + "/",
		Text: "This is a test of the webhook of queue " + literal(queue) + ". " + webUI + "/",
	}
}

// describe returns the message for one notice.
func describe(n *fsm.Notice, webUI string) api.Notification {
	m := api.Notification{
		ID: idOf(n.Kind, n.Subject, n.KeyMs), Kind: n.Kind, Time: query.Time(n.TimeMs),
		Queue: n.Queue, Subject: n.Subject, Name: query.Redact(n.Name), User: n.User, Cause: n.Cause,
	}
	noun, event, _ := strings.Cut(n.Kind, "_")
	m.Link = webUI + "/" + strings.Replace(noun, "application", "app", 1) + "?id=" + linkEscaper.Replace(url.QueryEscape(n.Subject))
	m.Text = "The " + noun + " " + literal(n.Subject)
	for _, part := range [][2]string{{" named ", m.Name}, {" of ", n.User}, {" in queue ", n.Queue}} {
		if part[1] != "" {
			m.Text += part[0] + literal(part[1])
		}
	}
	switch n.Kind {
	case fsmpb.NoticeScheduleMissed, fsmpb.NoticeScheduleSkipped:
		m.Count, m.ScheduledAt = n.Runs, query.OptionalTime(n.KeyMs)
		m.Text += fmt.Sprintf(" has %s %s, the latest for %s", event, wording.Count(float64(n.Runs), "run"), formatTime(query.Time(n.KeyMs)))
	case fsmpb.NoticeDriverStuck, fsmpb.NoticeAppStuck:
		m.Text += " is stuck: " + n.Cause
	default:
		m.Text += " has failed: " + n.Cause
	}
	m.Text += ". " + m.Link
	return m
}

// linkEscaper escapes the characters that url.QueryEscape leaves, and that Markdown would take for emphasis.
var linkEscaper = strings.NewReplacer("_", "%5F", "~", "%7E")

// idOf returns an id that depends only on parts.
func idOf(parts ...any) string {
	return fmt.Sprintf("msg_%.16x", sha256.Sum256(fmt.Appendln(nil, parts...)))
}

func formatTime(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// literal returns a user's text in a form that no chat tool takes for a mention, a link or markup. The tools share no way
// of escaping, and Slack finds mentions and links even in code. So the text becomes code, and its punctuation is replaced
// by characters that look alike.
func literal(text string) string {
	return "`" + strings.Map(func(r rune) rune {
		switch {
		case r == '.':
			return '\u2024' // one dot leader
		case !unicode.IsPrint(r):
			return ' '
		case r > unicode.MaxASCII, unicode.IsLetter(r), unicode.IsDigit(r), strings.ContainsRune(" -_,=+'", r):
			return r
		}
		return r - '!' + '\uFF01' // the fullwidth form
	}, wording.Truncate(text)) + "`"
}
