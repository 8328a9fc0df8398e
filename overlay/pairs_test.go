package overlay

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

// A node that starts goes on with each peer as its files say.
func TestStoredPairs(t *testing.T) {
	const (
		encrypted = `{"b":{"Local":"192.0.2.1","Addr":"192.0.2.2","Encrypts":true}}`
		plain     = `{"b":{"Local":"192.0.2.1","Addr":"192.0.2.2"}}`
		halfway   = `{"b":{"Local":"192.0.2.1","Addr":"192.0.2.2","Encrypts":true,"Switching":true}}`
	)
	local, addr := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for name, c := range map[string]struct {
		file                string
		hasKeys             bool
		protection          Protection
		encrypts, switching bool
	}{
		"a new node":                {encrypts: true},
		"a new, trusted node":       {protection: ProtectionTrusted},
		"encrypted":                 {file: encrypted, hasKeys: true, encrypts: true},
		"encrypted, but trusted":    {file: encrypted, hasKeys: true, protection: ProtectionTrusted, encrypts: true, switching: true},
		"trusted":                   {file: plain, hasKeys: true, protection: ProtectionTrusted},
		"no longer trusted":         {file: plain, hasKeys: true, switching: true},
		"in the middle of a switch": {file: halfway, hasKeys: true, encrypts: true, switching: true},
		"a damaged file":            {file: "{", hasKeys: true, encrypts: true},
		"from before release 0.8":   {hasKeys: true, switching: true},
	} {
		dir := t.TempDir()
		if c.file != "" {
			if err := os.WriteFile(filepath.Join(dir, "pairs.json"), []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		ps := openPairs(filepath.Join(dir, "wireguard.json"), c.hasKeys)
		got := ps.pairWith(local, Peer{ID: "b", Addr: addr, Protection: c.protection})
		if want := (pair{Local: local, Addr: addr, Encrypts: c.encrypts, Switching: c.switching}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
