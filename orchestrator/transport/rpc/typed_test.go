package rpc

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandler(t *testing.T) {
	h := Handler(func(_ context.Context, n int) (any, error) {
		return []any{nil, "one", "two"}[n], []error{2: ErrNoLeader}[n]
	})
	for body, want := range map[string]string{"0": "{}", "1": `"one"`, "2": `{"Class":"unavailable"`, "x": `{"Class":"invalid-argument"`} {
		w := httptest.NewRecorder()
		if h(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))); !strings.HasPrefix(w.Body.String(), want) {
			t.Errorf("request %s: got %s, want %s", body, w.Body, want)
		}
	}
}

// slowPeer is a Caller that sets the answer at once, but needs this many seconds to finish.
type slowPeer int

func (p slowPeer) Call(ctx context.Context, _, _ string, _, out any) error {
	*out.(*int) = int(p)
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(p) * time.Second):
	}
	return ctx.Err()
}

func TestOnLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			addr    string
			timeout time.Duration
			want    int
			err     error
		}{{"leader", 0, 2, nil}, {"leader", time.Second, 0, context.DeadlineExceeded}, {"", 0, 0, ErrNoLeader}} {
			got, err := OnLeader[int](t.Context(), func() (Caller, string) { return slowPeer(2), c.addr }, "/", nil, c.timeout)
			if got != c.want || !errors.Is(err, c.err) {
				t.Errorf("got %d, %v, want %+v", got, err, c)
			}
		}
	})
}

func TestAskAll(t *testing.T) {
	ask := func(ctx context.Context, p slowPeer) (n int, err error) {
		err = p.Call(ctx, "", "", nil, &n)
		return n, err
	}
	synctest.Test(t, func(t *testing.T) {
		for limits, want := range map[Fanout][]int{
			{}: {2, 9, 2}, {Total: 3 * time.Second}: {2, 0, 2},
			{Parallel: 1, Each: 3 * time.Second}: {2, 0, 2}, {Parallel: 1, Total: 3 * time.Second}: {2, 0, 0},
		} {
			got := []int{-1, -1, -1}
			AskAll(t.Context(), []slowPeer{2, 9, 2}, limits, ask, func(i, n int, err error) {
				if got[i] = n; (n == 0) != (err != nil) {
					t.Errorf("%+v: peer %d: got %d, %v, want either an answer or an error", limits, i, n, err)
				}
			})
			if !slices.Equal(got, want) {
				t.Errorf("%+v: got %v, want %v", limits, got, want)
			}
		}
	})
}
