package certs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVault(t *testing.T) {
	dir := t.TempDir()
	if _, err := OpenVault(dir, nil, false); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing vault: %v", err)
	}
	v, err := OpenVault(dir, nil, true)
	must(t, err)
	sealed, err := Seal(v.AEAD(), []byte("secret"), nil)
	must(t, err)
	opens := func(unlock UnlockKey) error {
		t.Helper()
		again, err := OpenVault(dir, unlock, true)
		if err != nil {
			return err
		}
		if got, err := Unseal(again.AEAD(), sealed, nil); err != nil || string(got) != "secret" {
			t.Errorf("read %q, %v", got, err)
		}
		return nil
	}
	must(t, opens(nil))
	first, second := NewUnlockKey(), NewUnlockKey()
	must(t, v.Lock(first))
	text, err := os.ReadFile(filepath.Join(dir, keyFile))
	must(t, err)
	for _, key := range v.keys.Load().keys {
		if bytes.Contains(text, key) {
			t.Error("a data key is stored in plain text")
		}
	}
	must(t, opens(first))
	if err := opens(nil); !errors.Is(err, ErrLocked) {
		t.Errorf("without unlock key: %v", err)
	}
	if err := opens(second); !errors.Is(err, ErrUnlockKey) {
		t.Errorf("with another unlock key: %v", err)
	}
	must(t, v.Lock(second))
	must(t, opens(second))
	if err := opens(first); !errors.Is(err, ErrUnlockKey) {
		t.Errorf("with the old unlock key: %v", err)
	}
	must(t, v.Lock(nil))
	must(t, opens(nil))
	must(t, os.WriteFile(filepath.Join(dir, keyFile), text[:40], 0o600))
	if err := opens(first); err == nil || !strings.Contains(err.Error(), dir) {
		t.Errorf("truncated key file: %v", err)
	}
}

// A new unlock key must cause a new data key. Otherwise an attacker with a copy of the old key file and the old
// unlock key could decrypt data that is written later.
func TestOldKeyFileCannotDecryptNewData(t *testing.T) {
	first, second := NewUnlockKey(), NewUnlockKey()
	for _, tc := range []struct {
		name      string
		old, next UnlockKey
	}{{"autolock on", nil, first}, {"unlock key rotated", first, second}, {"autolock off", second, nil}} {
		t.Run(tc.name, func(t *testing.T) {
			dir, stolen := t.TempDir(), t.TempDir()
			v, err := OpenVault(dir, nil, true)
			must(t, err)
			must(t, v.Lock(tc.old))
			before, err := Seal(v.AEAD(), []byte("before"), nil)
			must(t, err)
			must(t, os.CopyFS(stolen, os.DirFS(dir)))
			old, err := OpenVault(stolen, tc.old, false)
			must(t, err)

			must(t, v.Lock(tc.next))
			after, err := Seal(v.AEAD(), []byte("after"), nil)
			must(t, err)
			if _, err := Unseal(old.AEAD(), after, nil); err == nil {
				t.Error("the old key file decrypts new data")
			}
			failed := errors.New("disk full")
			if err := v.DropOldKeys(func() error { return failed }); !errors.Is(err, failed) {
				t.Errorf("DropOldKeys returned %v", err)
			}
			again, err := OpenVault(dir, tc.next, false)
			must(t, err)
			if _, err := Unseal(again.AEAD(), before, nil); err != nil {
				t.Errorf("the key was removed before the old data was replaced: %v", err)
			}
			must(t, again.DropOldKeys(func() error { return nil }))
			must(t, again.DropOldKeys(func() error { t.Error("there are no old keys"); return nil }))
			last, err := OpenVault(dir, tc.next, false)
			must(t, err)
			if _, err := Unseal(last.AEAD(), before, nil); err == nil {
				t.Error("the old data key is still on disk")
			}
			if got, err := Unseal(last.AEAD(), after, nil); err != nil || string(got) != "after" {
				t.Errorf("read %q, %v", got, err)
			}
			// The file must be readable by versions that support a single data key.
			text, err := os.ReadFile(filepath.Join(dir, keyFile))
			must(t, err)
			if want := map[bool]int{true: 32, false: 72}[tc.next == nil]; len(text) != want {
				t.Errorf("the key file has %d bytes, want %d", len(text), want)
			}
		})
	}
}

// Temporary files of interrupted writes contain keys, so they must be removed.
func TestTemporaryFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	_, err := OpenVault(dir, nil, true)
	must(t, err)
	left := filepath.Join(dir, ".raft.key123")
	must(t, os.WriteFile(left, make([]byte, 32), 0o600))
	_, err = OpenVault(dir, nil, false)
	must(t, err)
	if _, err := os.Stat(left); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s is still there: %v", left, err)
	}
}

func TestUnlockKeyText(t *testing.T) {
	k := NewUnlockKey()
	got, err := ParseUnlockKey(" " + k.String() + "\n")
	if err != nil || !bytes.Equal(got, k) {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := ParseUnlockKey(""); got != nil || err != nil {
		t.Errorf("empty text: %v, %v", got, err)
	}
	for _, bad := range []string{"x", "SWMKEY-1-", k.String()[1:], k.String() + "A", strings.Replace(k.String(), "1", "2", 1)} {
		if _, err := ParseUnlockKey(bad); !errors.Is(err, ErrUnlockKey) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// The private key of a manager must stay encrypted after a renewal.
func TestPrivateKeyIsEncrypted(t *testing.T) {
	ca := newCA(t)
	k := newKeeper(t, ca, manager("n1"), 0)
	v, err := OpenVault(t.TempDir(), nil, true)
	must(t, err)
	must(t, k.Keep(v))
	renewed := newKeeper(t, ca, manager("n1"), 0).current.Load()
	must(t, k.Replace(renewed.keyPEM, encodeCert(renewed.leaf.Raw), renewed.rootPEM))
	text, err := os.ReadFile(filepath.Join(k.dir, nodeFile))
	must(t, err)
	if strings.Contains(string(text), "BEGIN "+blockKey) {
		t.Error("the private key is stored in plain text")
	}
	if _, err := Load(k.dir, nil); err == nil {
		t.Error("loaded without the vault")
	}
	again, err := Load(k.dir, v)
	must(t, err)
	if !bytes.Equal(again.current.Load().keyPEM, renewed.keyPEM) {
		t.Error("the loaded key is a different one")
	}
	must(t, k.Keep(nil))
	_, err = Load(k.dir, nil)
	must(t, err)
}
