package dashboard

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// problem returns the problem with a key after the next update, or an empty one.
func (c *client) problem(key string) (p Problem) {
	time.Sleep(2 * updateInterval)
	c.catchUp()
	json.Unmarshal(c.objects[key], &p)
	return p
}

func TestFeedShowsTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(t, 3, 1, 1)
		c := follow(t, &Live{}, s, Topic{})
		defer c.Close()
		synctest.Wait()
		web := store.Subject{Kind: store.KindService, ID: "service0", Name: "web0"}
		down := &store.Problem{
			ID: "down", Subject: store.Subject{Kind: store.KindNode, ID: "node1", Name: "host1"}, Severity: store.SeverityError, Cause: "host1 says `reboot`",
			Effects: []store.Effect{{Subject: web, Severity: store.SeverityError, Says: "web0 waits"}},
		}
		s.set(down, &store.Problem{ID: "label", Subject: web, Severity: store.SeverityWarning, Cause: "a label is mistyped"},
			&store.Problem{ID: "note", Subject: web, Severity: store.SeverityNote, Cause: "a note"})
		if p := c.problem("problem/service/service0"); p.Level != LevelError || p.Message != "host1 says 'reboot'. web0 waits." || len(p.Also) != 1 {
			t.Errorf("got %+v, want the effect with its cause, and the label", p)
		}
		s.set(&store.Silence{ProblemID: "down", Until: time.Now().Add(time.Hour)})
		if p := c.problem("finding/down"); p.Silenced.IsZero() || len(p.Effects) != 1 {
			t.Errorf("got %+v, want a silenced problem with one effect", p)
		}
		s.store.View(func(v *store.View) { down = v.Problem("down") })
		s.remove(down)
		if p := c.problem("problem/service/service0"); !strings.HasPrefix(p.Message, "A label") || c.objects["finding/down"] != nil || c.objects["problem/node/node1"] != nil {
			t.Errorf("got %s, want only the label and the note", c.objects)
		}
		s.leaderless.Store(true)
		time.Sleep(slowInterval)
		if p := c.problem("problem/cluster"); p.Reason != report.ReasonNoLeader {
			t.Errorf("got %+v, want the lack of a leader", p)
		}
	})
}
