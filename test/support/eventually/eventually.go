// Package eventually lets tests wait for a condition, with a deadline. It imports nothing of the product, so the tests of every package
// may use it. It also works in the virtual time of testing/synctest.
package eventually

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// True waits up to a minute until ok returns true, and ends the test if it does not.
func True(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Within(time.Minute).True(t, what, ok)
}

// Poll says for how long and how often a condition is checked.
type Poll struct{ limit, interval time.Duration }

// Within returns a Poll that checks every 5 ms until limit has passed.
func Within(limit time.Duration) Poll { return Poll{limit, 5 * time.Millisecond} }

// Every returns p with another pause between two checks.
func (p Poll) Every(interval time.Duration) Poll { return Poll{p.limit, interval} }

// True waits until ok returns true, and ends the test if it does not.
func (p Poll) True(t testing.TB, what string, ok func() bool) {
	t.Helper()
	p.NoError(t, what, func() error {
		if !ok() {
			return errors.New("the condition is false")
		}
		return nil
	})
}

// NoError waits until check returns nil, and ends the test with its last error if it does not.
func (p Poll) NoError(t testing.TB, what string, check func() error) {
	t.Helper()
	if err := p.Try(check); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// Try waits until check returns nil, and returns its last error if it does not.
func (p Poll) Try(check func() error) error {
	for deadline := time.Now().Add(p.limit); ; time.Sleep(p.interval) {
		err := check()
		if err == nil {
			return nil
		}
		if !time.Now().Before(deadline) {
			return fmt.Errorf("not within %v: %w", p.limit, err)
		}
	}
}
