package alerts

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/meshd/problems/checks"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/long"
)

var errDown = errors.New("down \xff")

func TestLifeOfProblems(t *testing.T) {
	simulate(t, func(w *world) {
		w.open("a", warning)
		w.open("advice", store.SeverityNote)
		w.at(20 * second)
		w.open("b", broken)
		w.elect()
		w.at(minute)
		w.open("a", broken)
		w.at(hour)
		w.open("a", warning)
		w.at(2 * hour)
		w.open("a", broken)
		w.at(5 * hour)
		w.close("a")
		w.close("b")
		w.at(5*hour + 6*minute)
		w.open("a", warning)
		w.at(6 * hour)
		w.ops.want("30s opened a opened b", "1m0s worse a", "4h0m30s reminder a reminder b", "5h5m0s closed a closed b", "5h6m30s opened a")
	})
}

func TestFlapping(t *testing.T) {
	for _, c := range []struct {
		open, period time.Duration
		want         []string
	}{
		{minute, 4 * minute, []string{"30s opened a", "42m0s closed a"}},
		{12 * second, minute, []string{"2m6s opened a", "14m12s closed a"}},
		{4 * second, 10 * minute, []string{"1h10m2s opened a", "1h15m4s closed a"}},
		{20 * second, 2 * hour, nil},
	} {
		simulate(t, func(w *world) {
			for i := range time.Duration(10) {
				w.at(i * c.period)
				w.open("a", broken)
				w.at(i*c.period + c.open)
				w.close("a")
			}
			w.at(24 * hour)
			w.ops.want(c.want...)
		})
	}
}

func TestNoAllClearForAnEffect(t *testing.T) {
	simulate(t, func(w *world) {
		w.open("web", broken)
		w.at(10 * minute)
		w.close("web")
		w.save(&store.Problem{ID: "node", Severity: broken, Effects: []store.Effect{{ID: "web"}}})
		w.at(hour)
		w.open("node", store.SeverityNote)
		w.at(2 * hour)
		w.ops.want("30s opened web", "10m30s opened node", "1h5m0s closed web closed node")
		if text := w.ops.got[2].Items[1].Text; text != "only a note remains: node fails" {
			w.Errorf("the all-clear is %q, want it to say what remains", text)
		}
	})
}

func TestSilence(t *testing.T) {
	simulate(t, func(w *world) {
		w.open("told", warning)
		w.at(minute)
		w.open("waiting", warning)
		w.open("brief", warning)
		w.at(2 * minute)
		for _, id := range []string{"told", "waiting", "brief"} {
			w.save(&store.Silence{ProblemID: id})
		}
		w.open("told", broken)
		w.close("brief")
		w.at(9 * hour)
		w.do(func(tx *store.Tx) { tx.Remove(tx.Silence("waiting")) })
		w.at(10 * hour)
		w.close("told")
		w.at(11 * hour)
		w.ops.want("30s opened told", "9h0m30s opened waiting", "10h5m0s closed told")
	})
}

func TestStacksAndLogs(t *testing.T) {
	simulate(t, func(w *world) {
		shop := w.channel(store.Channel{Name: "shop", Stack: "shop", Logs: true})
		task := &store.Task{}
		task.ID, task.NodeID, task.Status.State = "t1", "n1", "failed"
		w.save(task)
		w.save(&store.Problem{ID: "web", Severity: broken, Subject: store.Subject{Stack: "shop"}, Output: "500", Task: "t1", Logs: true})
		effect := store.Effect{Subject: store.Subject{Stack: "shop"}, Severity: broken}
		w.save(&store.Problem{ID: "node", Severity: broken, Output: "private", Advice: "private", Effects: []store.Effect{effect}})
		w.open("blog", broken)
		w.at(minute)
		w.open("node", broken)
		w.at(hour)
		w.ops.want("30s opened web opened node opened blog")
		shop.want("30s opened web 500 panic in t1 opened node", "6m0s closed node")
		if all := fmt.Sprint(shop.got); strings.Contains(all, "private") || strings.Contains(all, "node fails") {
			w.Errorf("the messages tell of a cause outside of the stack: %s", all)
		}
		if text := shop.got[1].Items[0].Text; !strings.Contains(text, "although problem node remains") {
			w.Errorf("the all-clear is %q, want it to say that the cause remains", text)
		}
	})
}

func TestFailingAndSlowChannels(t *testing.T) {
	simulate(t, func(w *world) {
		w.channel(store.Channel{Name: "a slow one"}).set(nil, hour)
		good := w.channel(store.Channel{Name: "good"})
		listed := func() bool {
			c := check.Case{Now: time.Now()}
			w.store.View(func(v *store.View) {
				c.View = v
				for _, j := range append(checks.All(), channelCheck()) {
					if j.Keys == nil {
						j.Find(&c, "")
					}
				}
			})
			return slices.ContainsFunc(c.Findings, func(f check.Finding) bool { return f.Subject.Name == "ops" })
		}
		w.ops.set(errDown, 0)
		w.open("a", broken)
		w.at(minute)
		w.elect()
		w.close("a")
		w.at(10 * minute)
		during := listed()
		w.ops.set(nil, 0)
		w.at(20 * minute)
		good.want("30s opened a", "6m0s closed a")
		w.ops.want("10m45s opened a closed a")
		if got, want := fmt.Sprint(w.ops.attempts), "[30s 35s 45s 1m5s 1m45s 3m5s 5m45s 10m45s]"; got != want {
			w.Errorf("attempts at %s, want %s", got, want)
		}
		if !during || listed() {
			w.Errorf("the channel is a problem: %t, then %t; want that only while it fails", during, listed())
		}
	})
}

func TestRetryAfterBindsTheNextLeader(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer server.Close()
	target, _ := send.Parse(server.URL)
	limited := target.Send(t.Context(), send.Message{})
	simulate(t, func(w *world) {
		w.ops.set(limited, 0)
		w.open("a", broken)
		w.at(minute)
		w.ops.set(nil, 0)
		w.elect()
		w.at(hour)
		w.ops.want("10m30s opened a")
	})
}

func TestLeaderThatCannotWriteIsQuiet(t *testing.T) {
	simulate(t, func(w *world) {
		beat := w.channel(store.Channel{Name: "beat", Heartbeat: 20 * second})
		w.ops.set(nil, 2*second)
		w.open("a", broken)
		w.at(31 * second)
		w.proposer.Refuse(func(store.Batch) error { return errDown })
		w.at(5 * minute)
		w.elect()
		w.at(10 * minute)
		w.depose()
		w.proposer.Refuse(nil)
		w.elect()
		w.at(10*minute + 30*second)
		beat.want("0s", "20s", "10m0s", "10m20s")
		w.ops.want("30s opened a", "10m0s opened a")
		if a, b := w.ops.got[0].ID, w.ops.got[1].ID; a != b {
			w.Errorf("the message %s was repeated as %s, want the same ID", a, b)
		}
	})
}

func TestTimeWithoutLeaderMakesNoProblemOld(t *testing.T) {
	simulate(t, func(w *world) {
		w.open("returns", broken)
		w.open("stays", broken)
		w.depose()
		w.at(hour)
		w.electAfter(settleTime)
		w.at(hour + 15*second)
		w.close("returns")
		w.at(2 * hour)
		w.ops.want("1h0m30s opened stays")
	})
}

func TestStateIsBounded(t *testing.T) {
	simulate(t, func(w *world) {
		w.ops.set(errDown, 0)
		for round := range 3 {
			w.do(func(tx *store.Tx) {
				for _, p := range tx.Problems() {
					tx.Remove(p)
				}
				for i := range maxNotices {
					tx.Create(&store.Problem{ID: fmt.Sprint(round, i), Severity: broken, Cause: strings.Repeat("€", 500)})
				}
			})
			w.at(time.Duration(round+1) * minute)
		}
		if all := w.stored().Notices; len(all) != maxNotices+1 || all[maxNotices].Reason != "too_many" || len(all[0].Text) > maxText+3 {
			w.Fatalf("%d notices, want %d short ones and one for the rest", len(all), maxNotices)
		}
		w.ops.set(nil, 0)
		w.at(hour)
		if all := w.stored().Notices; len(all) != maxNotices || slices.ContainsFunc(all, func(n store.Notice) bool { return n.Told == "" || n.Closed }) {
			w.Errorf("%d notices, want the %d open problems to be told once there is room", len(all), maxNotices)
		}
	})
}

func TestRandomFaults(t *testing.T) {
	for seed := range uint64(long.Size(30, 1000)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, func(w *world) { randomFaults(w, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

// randomFaults changes problems, leaders and the state of the channel. Then it checks the messages against what has happened.
func randomFaults(w *world, rng *rand.Rand) {
	type spell struct{ from, to time.Time }
	spells, open, elections := map[string][]spell{}, map[string]bool{}, []time.Time{}
	for range 150 {
		w.at(time.Since(w.began) + time.Duration(1+rng.Int64N(int64(second<<rng.IntN(10)))))
		switch id, what := fmt.Sprint(rng.IntN(4)), rng.IntN(4); {
		case what == 0:
			elections = append(elections, time.Now())
			w.elect()
		case what == 1:
			w.ops.set([]error{nil, nil, errDown}[rng.IntN(3)], time.Duration(rng.IntN(60))*second)
		case open[id]:
			open[id], spells[id][len(spells[id])-1].to = false, time.Now()
			w.close(id)
		default:
			open[id], spells[id] = true, append(spells[id], spell{time.Now(), time.Now().Add(100 * hour)})
			w.open(id, broken)
		}
	}
	w.ops.set(nil, 0)
	w.at(time.Since(w.began) + 2*hour)
	w.depose()

	alarmed, known := map[string]bool{}, map[string][]spell{} // what the reader believes
	var previous time.Time
	for _, m := range w.ops.got {
		between := func(at time.Time) bool { return !at.Before(previous) && !at.After(m.Time) }
		// After an attempt without a result, the sender cannot know what the reader has.
		unsure := slices.ContainsFunc(elections, between) ||
			slices.ContainsFunc(w.ops.attempts, func(d time.Duration) bool { return w.began.Add(d).After(previous) && w.began.Add(d).Before(m.Time) })
		for _, it := range m.Items {
			switch id, alarm := it.Problem, it.Event != send.Closed; {
			case !alarm && slices.ContainsFunc(spells[id], func(s spell) bool { return s.from.Before(m.Time) && m.Time.Sub(s.to) < DefaultInterval }):
				w.Errorf("false all-clear for %s at %v", id, m.Time)
			case alarm == alarmed[id]:
				if it.Event != send.Reminder && !unsure {
					w.Errorf("%s %s was repeated at %v without a reason", it.Event, id, m.Time)
				}
			case alarm:
				alarmed[id], known[id] = true, append(known[id], spell{it.Since, time.Now()})
			default:
				alarmed[id], known[id][len(known[id])-1].to = false, m.Time
			}
		}
		previous = m.Time
	}
	for id, all := range spells {
		if alarmed[id] != open[id] {
			w.Errorf("%s is open: %t, but the reader believes the opposite", id, open[id])
		}
		for _, s := range all {
			if s.to.Sub(s.from) > DefaultWait && !slices.ContainsFunc(known[id], func(k spell) bool { return !k.from.After(s.from) && k.to.After(s.from) }) {
				w.Errorf("no message covers %s from %v to %v", id, s.from, s.to)
			}
		}
	}
	for i, at := range w.ops.attempts[1:] {
		if at-w.ops.attempts[i] < w.ops.Pause() {
			w.Errorf("attempts at %v and %v, want a pause", w.ops.attempts[i], at)
		}
	}
	if left := w.stored().Notices; slices.ContainsFunc(left, func(n store.Notice) bool { return !open[n.ID] }) {
		w.Errorf("notices of closed problems are left: %+v", left)
	}
}

func TestNewErrorDoesNotAwaitTheInterval(t *testing.T) {
	simulate(t, func(w *world) {
		w.open("a", warning)
		w.at(35 * second)
		w.open("b", broken)
		w.at(hour)
		w.ops.want("30s opened a", "1m5s opened b")
	})
}
