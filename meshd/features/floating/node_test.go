package floating

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/overlay/floating"
)

func TestAddressesAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var statuses atomic.Value
		var calls atomic.Int32
		changed := make(chan struct{})
		statuses.Store([]floating.Status{})
		read := func() ([]floating.Status, <-chan struct{}) { return statuses.Load().([]floating.Status), changed }
		go reporter("self", read, slog.New(slog.DiscardHandler))(t.Context(), func(string, any) error {
			if calls.Add(1) == 1 {
				return errors.New("no leader")
			}
			return nil
		})
		step := func(what string, want int32, s ...floating.Status) {
			statuses.Store(s)
			changed <- struct{}{}
			time.Sleep(time.Second)
			if got := calls.Load(); got != want {
				t.Errorf("%s: %d calls in all, want %d", what, got, want)
			}
		}
		step("without addresses", 0)
		step("with a retry", 2, floating.Status{ID: "a"})
		step("after a move between others", 2, floating.Status{ID: "a", Claim: floating.Ownership{Node: "other", Term: 1}})
		step("as the holder", 3, floating.Status{ID: "a", Holds: true})
	})
}
