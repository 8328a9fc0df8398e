package alerts

import (
	"fmt"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
)

// channelCheck finds the channels that take no messages.
func channelCheck() check.Check {
	const patience = 20 * time.Second // for three attempts
	return check.Check{
		Observe: func(e store.Event, touch func(string)) {
			if e.Object().Kind() == store.KindChannel {
				touch("")
			}
		},
		Find: func(c *check.Case, _ string) {
			for _, ch := range c.Channels() {
				if ch.Failing.IsZero() || !c.Passed(ch.Failing.Add(patience)) {
					continue
				}
				c.Report(check.Finding{Problem: store.Problem{
					Subject: store.Subject{Kind: store.KindChannel, ID: ch.ID, Name: ch.Name, Stack: ch.Stack},
					Check:   "messages", Reason: catalog.ChannelFailing, Severity: store.SeverityWarning, Since: ch.Failing,
					Cause:  fmt.Sprintf("messages to the channel %s fail: %s", ch.Name, ch.Error),
					Advice: fmt.Sprintf("meshd keeps trying; check the channel with `meshctl notify test %s`, and replace it if its URL has changed", ch.Name),
				}})
			}
		},
	}
}
