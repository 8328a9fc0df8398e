package ebpf

import (
	"errors"
	"testing"

	"github.com/meshd/meshd/ipvs/ipvstest"
)

func TestConforms(t *testing.T) {
	for _, mode := range []Mode{ModePacket, ModeSocket} {
		t.Run(string(mode), func(t *testing.T) {
			ipvstest.Conform(t, func(t *testing.T) func() ipvstest.Holder {
				r, opened := newRigIn(t, mode), false
				return func() ipvstest.Holder {
					if opened {
						r.restart()
					}
					opened = true
					return r.b
				}
			})
		})
	}
}

func TestUnknownModeIsRejected(t *testing.T) {
	if _, err := New(Config{Mode: "fast"}); !errors.Is(err, ErrUnknownMode) {
		t.Errorf("got %v", err)
	}
}
