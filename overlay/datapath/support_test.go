package datapath

import (
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

func TestSupported(t *testing.T) {
	need.Root(t)
	if err := Supported(); err != nil {
		t.Error(err)
	}
}
