package alerts

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/orchestrator/store"
)

// compose returns the message that is due, and marks its notices. The message has no items if nothing is due.
func (o *outbox) compose() send.Message {
	var opening, reminding, ongoing bool
	pause := o.interval
	for _, n := range o.ch.Notices {
		ongoing = ongoing || n.Told != ""
		if !isDeploy(n) && o.Silence(n.ID) == nil {
			if n.Owed && !n.Closed && n.Severity == store.SeverityError && n.Told != store.SeverityError {
				pause = min(o.wait, o.interval)
			}
			opening = opening || n.Owed && n.Told == ""
			reminding = reminding || n.Told != "" && !n.Closed && o.Passed(n.ToldAt.Add(o.repeat))
		}
	}
	m := send.Message{Cluster: o.Cluster().ID, Time: o.Now}
	// As in Alertmanager, the first problem after a quiet time does not wait for the interval. Neither do deploys and new errors.
	if !o.settled || ongoing && !slices.ContainsFunc(o.ch.Notices, isDeploy) && !o.Passed(o.ch.Sent.Add(pause)) {
		return m
	}
	for i := range o.ch.Notices {
		n := &o.ch.Notices[i]
		switch {
		case isDeploy(*n):
			n.Cleared, m.Items = true, append(m.Items, o.item(n, send.Deploy))
		case o.Silence(n.ID) != nil:
		case n.Told == "":
			if n.Owed || opening && !n.Closed { // younger problems join the one that has waited
				n.Owed, m.Items = true, append(m.Items, o.item(n, send.Opened))
			}
		case n.Severity.Rank() > n.Told.Rank():
			m.Items = append(m.Items, o.item(n, send.Worse))
		case reminding && !n.Closed:
			m.Items = append(m.Items, o.item(n, send.Reminder))
		}
		if n.Owed && n.Closed && o.Passed(n.Changed.Add(o.interval)) {
			n.Cleared, m.Items = true, append(m.Items, o.item(n, send.Closed))
		}
	}
	// A message that is repeated keeps its ID.
	var content []byte
	for _, it := range m.Items {
		content = fmt.Append(content, it.Event, it.Problem, it.Severity, it.Since.UnixNano())
	}
	m.ID = check.ID(store.KindChannel, o.ch.ID, o.ch.Sent.Format(time.RFC3339Nano), string(content))
	return m
}

func (o *outbox) item(n *store.Notice, event string) send.Item {
	it := send.Item{Event: event, Since: n.Since, Text: n.Text}
	if event != send.Deploy {
		it.Problem = n.ID
	}
	if p := o.open[n.ID]; p != nil {
		describe(n, p)
		it.Text, it.Advice = problems.Summary(p), p.Advice
		if o.ch.Logs && p.Output != "" {
			it.Lines = []string{p.Output}
		}
	} else if p := o.Problem(n.ID); p != nil && event == send.Closed {
		it.Text = fmt.Sprintf("the stack %s is no longer affected, although problem %s remains", o.ch.Stack, p.ID)
		if o.ch.Stack == "" || o.ch.Stack == p.Subject.Stack {
			it.Text = "only a note remains: " + p.Cause
		}
	}
	it.Severity, it.Check, it.Reason, it.Subject, it.Stack = string(n.Severity), n.Check, n.Reason, n.Subject.Name, n.Subject.Stack
	return it
}

// delivered returns the notices after a message has arrived. They may have changed while it was on its way.
func delivered(notices []store.Notice, m send.Message, now time.Time) (kept []store.Notice) {
	for _, n := range notices {
		for _, it := range m.Items {
			switch severity := store.Severity(it.Severity); {
			case it.Problem != n.ID:
			case it.Event == send.Closed:
				n.Told = ""
			case severity.Rank() > n.Told.Rank():
				n.Told, n.ToldAt = severity, now
			default:
				n.ToldAt = now
			}
		}
		if !n.Cleared {
			kept = append(kept, n)
		}
	}
	return kept
}
