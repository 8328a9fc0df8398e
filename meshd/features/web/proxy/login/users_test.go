package login

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/routing/route"
)

// A client cannot try more passwords by sending them at the same time.
func TestManyPasswordsAtATime(t *testing.T) {
	u, err := ParseUsers("users", []byte("ann:$2a$04$nVcWNp23us.BVqFIQZ4yru0ihj08uPXaDZF6p6WMc7cjf46G3cP.a"), nil)
	if err != nil {
		t.Fatal(err)
	}
	u.logins = clients.NewLimiter(route.Rate{Requests: MaxFailures, Per: 24 * time.Hour}) // allows no further attempt during the test
	for range 2 * MaxFailures {
		if ok, err := u.Check(t.Context(), netip.MustParseAddr("192.0.2.1"), "", ""); ok || err != nil {
			t.Fatalf("a request without a login: %v, %v; want it refused and not counted", ok, err)
		}
	}
	var tried atomic.Int64
	var all sync.WaitGroup
	for i := range 10 * MaxFailures {
		all.Go(func() {
			if ok, err := u.Check(t.Context(), netip.MustParseAddr("192.0.2.1"), "ann", fmt.Sprint(i)); ok {
				t.Errorf("%d is a password", i)
			} else if !errors.Is(err, errLogins) {
				tried.Add(1)
			}
		})
	}
	all.Wait()
	if most := MaxFailures + cap(comparisons); tried.Load() > int64(most) {
		t.Errorf("%d passwords were compared, want at most %d", tried.Load(), most)
	}
}
