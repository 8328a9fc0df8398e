package ipvs

import (
	"testing"

	"github.com/meshd/meshd/test/support/example"
)

func TestMain(m *testing.M) {
	example.Hide()
	m.Run()
}

func TestExample(t *testing.T) { example.Run(t) }
