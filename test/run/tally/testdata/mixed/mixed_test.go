package mixed

import (
	"os"
	"testing"
)

func TestPasses(t *testing.T) { t.Log("chatter") }

func TestFails(t *testing.T) { t.Error("wrong answer") }

func TestParts(t *testing.T) {
	t.Run("plain", func(*testing.T) {})
	t.Run("a|b (c/d)", func(t *testing.T) {
		t.Log("chatter")
		t.Cleanup(func() { t.Log("chatter") })
		if os.Getenv("HAS_TOOL") == "" {
			t.Skip("left out: needs a tool")
		}
	})
}
