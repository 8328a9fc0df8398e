package doctor

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEngineThatTakesItsSocketBack(t *testing.T) {
	const ownName = "/proc/self/comm"
	usual := filepath.Join(t.TempDir(), "s")
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", usual)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	former, err := os.ReadFile(ownName)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.WriteFile(ownName, []byte(strings.TrimSpace(string(former))), 0) }()

	for program, want := range map[string]Level{"systemd": OK, "dockerd": Problem} {
		if err := os.WriteFile(ownName, []byte(program), 0); err != nil {
			t.Fatal(err)
		}
		if got := movedSocket(usual); got.Level != want {
			t.Errorf("%s listens: got %+v, want %v", program, got, want)
		}
	}
}

func TestSocketWhoseListenerIsUnknown(t *testing.T) {
	usual := filepath.Join(t.TempDir(), "s")
	if got := movedSocket(usual); got.Level != Skipped {
		t.Errorf("without a connection: got %+v, want %v", got, Skipped)
	}

	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: usual})
	if err != nil {
		t.Fatal(err)
	}
	listener.SetUnlinkOnClose(false)
	listener.Close()
	if got := movedSocket(usual); got.Level != Problem {
		t.Errorf("after the listener has ended: got %+v, want %v", got, Problem)
	}
}
