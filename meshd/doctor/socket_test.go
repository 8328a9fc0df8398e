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
