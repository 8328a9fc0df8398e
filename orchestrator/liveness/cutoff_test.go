package liveness

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
)

// fakeCaller answers the requests between managers.
type fakeCaller func(addr, path string) (reaches bool, err error)

func (a fakeCaller) Call(_ context.Context, addr, path string, _, out any) error {
	reaches, err := a(addr, path)
	if r, ok := out.(*reachesReply); ok && err == nil {
		r.Reaches = reaches
	}
	return err
}

// Sessions end only if other managers reach the leader.
func TestSessionsWithoutALeader(t *testing.T) {
	const nodes = 60
	unreachable := func(string, string) (bool, error) { return false, nil }
	for _, c := range []struct {
		name   string
		others map[string]string
		ask    fakeCaller
		end    bool
	}{
		{"no manager reaches a leader", map[string]string{"n2": "n2:1", "n3": "n3:1"}, unreachable, false},
		{"one reaches it", map[string]string{"n2": "n2:1", "n3": "n3:1"}, func(addr, _ string) (bool, error) { return addr == "n3:1", nil }, true},
		{"one answers and does not reach it", map[string]string{"n2": "n2:1", "n3": "n3:1"}, func(addr, _ string) (bool, error) {
			if addr == "n2:1" {
				return false, errdefs.ErrUnavailable
			}
			return false, nil
		}, false},
		{"none answers", map[string]string{"n2": "n2:1", "n3": "n3:1"}, func(string, string) (bool, error) { return false, errdefs.ErrUnavailable }, true},
		{"there are no other managers", nil, unreachable, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				members := map[string]string{"n1": "n1:1"}
				maps.Copy(members, c.others)
				w := newTestCluster(t)
				w.start(Config{
					NodeID: "n1", Members: func() map[string]string { return members }, Lease: 3 * time.Second,
					Leader: func() (string, string, bool) { return "", "", false }, Caller: c.ask,
				})
				open := &w.sessions
				open.Store(nodes)
				time.Sleep(3500 * time.Millisecond)
				synctest.Wait()
				if got := open.Load(); got < nodes/2 {
					t.Errorf("only %d of %d sessions are open shortly after the timeout", got, nodes)
				}
				time.Sleep(5 * time.Second)
				synctest.Wait()
				if got := open.Load(); c.end && got > 0 || !c.end && got < nodes {
					t.Errorf("%d of %d sessions are open", got, nodes)
				}
			})
		})
	}
}

// No more sessions end once there is a leader again.
func TestSessionsStayWhenTheLeaderIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leader atomic.Value
		leader.Store("")
		w := newTestCluster(t)
		w.start(Config{
			NodeID: "n1", Members: func() map[string]string { return map[string]string{"n1": "", "n2": "n2:1"} }, Lease: 3 * time.Second,
			Leader: func() (string, string, bool) { l := leader.Load().(string); return l, l, false },
			Caller: fakeCaller(func(string, string) (bool, error) { return true, nil }),
		})
		open := &w.sessions
		open.Store(60)
		time.Sleep(4500 * time.Millisecond)
		leader.Store("n2")
		time.Sleep(time.Second)
		synctest.Wait()
		some := open.Load()
		if some == 0 || some == 60 {
			t.Errorf("%d of 60 sessions are open half a lease after the first ended", some)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := open.Load(); got != some {
			t.Errorf("%d of %d sessions are open later", got, some)
		}
	})
}
