package machine

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEngineNameServers(t *testing.T) {
	for _, c := range []struct{ flags, file, want string }{
		{"-H fd:// --containerd=/run/containerd/containerd.sock", `{"dns": ["192.0.2.1", "2001:db8::1"], "dns-search": ["a"]}`, "[192.0.2.1:53 [2001:db8::1]:53]"},
		{"", "\ufeff{\r\n\"dns\": [\"192.0.2.1\"]\r\n}\r\n", "[192.0.2.1:53]"},
		{"--live-restore --dns 192.0.2.1 -D --dns=192.0.2.2 --dns-search a", `{}`, "[192.0.2.1:53 192.0.2.2:53]"},
		{"--dns 0.0.0.0", ``, "[]"},
		{"", `{"dns": 5}`, "[]"},
	} {
		file := filepath.Join(t.TempDir(), "daemon.json")
		if err := os.WriteFile(file, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		args := append(strings.Fields("/usr/bin/dockerd "+c.flags), "--config-file", file, "")
		if got := fmt.Sprint(engineNameServers(args)); got != c.want {
			t.Errorf("flags %q and file %q: got %s, want %s", c.flags, c.file, got, c.want)
		}
	}
}
