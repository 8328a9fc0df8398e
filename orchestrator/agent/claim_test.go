package agent

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// script has a letter for each check: it passes, fails, hangs, breaks off, or the engine is down.
type script struct{ left string }

func (s *script) CheckPrimary(ctx context.Context, _ string, _ int, _ primary.Check) (string, error) {
	step := s.left[0]
	switch s.left = s.left[1:]; step {
	case 'f':
		return "status 503", nil
	case 'h':
		<-ctx.Done()
		return "", errdefs.ErrUnavailable
	case 'b':
		return "", errors.New("connection reset")
	case 'e':
		return "", errdefs.ErrUnavailable
	}
	return "", nil
}

func TestOnlyClearResultsCount(t *testing.T) {
	for checks, want := range map[string]string{
		"pfp": "p?p", "pfffpfffp": "p?p?p", "p" + strings.Repeat("f", 12) + "p": "p?fp", "fp": "fp",
		"phphhp": "p", "phhh": "p?", "fhhh": "f", "pbbbbp": "p",
		"p" + strings.Repeat("b", 100): "p?f", "p" + strings.Repeat("e", 100) + "p": "p?p",
	} {
		synctest.Test(t, func(t *testing.T) {
			s, got := &script{checks}, ""
			watchPrimary(t.Context(), s, primaryTask{
				Check: func() string { return strings.Repeat("check", min(len(s.left), 1)) },
				Report: func(c protocol.PrimaryCheck) {
					letter := map[[2]bool]string{{true, false}: "p", {true, true}: "?", {false, true}: "f"}[[2]bool{c.Passes, c.Failure != ""}]
					got = strings.TrimSuffix(got, letter) + letter
				},
			})
			if got != want {
				t.Errorf("the checks %s gave %s, want %s", checks, got, want)
			}
		})
	}
}
