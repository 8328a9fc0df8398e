package sockets

import (
	"net"
	"path/filepath"
	"testing"
	"time"
)

func TestWatchdogIsFed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "600000")
	if err := Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	_ = systemd.SetDeadline(time.Now().Add(time.Minute))
	seen, text := map[string]int{}, make([]byte, 100)
	for seen["READY=1"] == 0 || seen["WATCHDOG=1"] < 2 {
		n, _, err := systemd.ReadFrom(text)
		if err != nil {
			t.Fatal(seen, err)
		}
		seen[string(text[:n])]++
	}
}
