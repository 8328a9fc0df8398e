package cluster

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/meshd/meshd/orchestrator/store"
)

var update = flag.Bool("backup.write", false, "write the files of the present format to testdata")

// state returns a swarm with one object of several kinds.
func state(t testing.TB) *store.Store {
	t.Helper()
	s := store.New()
	cluster := &store.Cluster{RootKey: []byte("the CA's key"), UnlockKey: "SWMKEY-1-x"}
	cluster.ID = "cluster1"
	node := &store.Node{}
	node.ID, node.Description.Hostname = "node1", "one"
	service := &store.Service{SpecVersion: 2}
	service.ID, service.Spec.Name = "service1", "web"
	secret := &store.Secret{}
	secret.ID, secret.Spec.Name, secret.Spec.Data = "secret1", "password", []byte("opensesame")
	err := store.Transact(context.Background(), s, s.Local(), func(tx *store.Tx) error {
		for _, o := range []store.Object{cluster, node, service, secret} {
			tx.Create(o)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func write(t testing.TB, to ...Recipient) []byte {
	t.Helper()
	var out bytes.Buffer
	var w io.WriteCloser = nopCloser{&out}
	var err error
	if len(to) > 0 {
		w, err = Encrypt(&out, to...)
	}
	if err == nil {
		err = Write(w, state(t), "1.2.3")
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// check checks that a backup has the content of state.
func check(t testing.TB, r io.Reader) {
	t.Helper()
	info, s, err := Read(r)
	if err != nil {
		t.Fatal(err)
	}
	if info.Cluster != "cluster1" || info.Meshd != "1.2.3" || !info.Locked || info.Nodes != 1 || info.Services != 1 || info.Secrets != 1 {
		t.Errorf("%+v", info)
	}
	s.View(func(v *store.View) {
		if string(v.Cluster().RootKey) != "the CA's key" || string(v.Secret("secret1").Spec.Data) != "opensesame" || v.ServiceByName("web").SpecVersion != 2 || v.Node("node1").Hostname() != "one" {
			t.Error("the state differs")
		}
	})
}

func TestEncryption(t *testing.T) {
	key, err := age.GenerateX25519Identity() //nolint:staticcheck // most users have such a key
	if err != nil {
		t.Fatal(err)
	}
	sshPublic, err := os.ReadFile("testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	public, err := ParseRecipients("# mine\n" + key.Recipient().String() + "\n\n" + string(sshPublic))
	if err != nil || len(public) != 2 {
		t.Fatalf("%d keys: %v", len(public), err)
	}
	passphrase, err := age.NewScryptRecipient("opensesame")
	if err != nil {
		t.Fatal(err)
	}
	passphrase.SetWorkFactor(10)
	sshPrivate, err := os.ReadFile("testdata/ssh")
	if err != nil {
		t.Fatal(err)
	}
	identity := func(text string) Identity {
		ids, err := ParseIdentities(text, nil)
		if err != nil {
			t.Fatal(err)
		}
		return ids[0]
	}
	right, _ := WithPassphrase("opensesame")
	wrong, _ := WithPassphrase("opensesami")
	for name, c := range map[string]struct {
		to   []Recipient
		how  Encryption
		with Identity
		not  Identity
	}{
		"key":        {public, ForKey, identity(key.String()), wrong},
		"SSH key":    {public, ForKey, identity(string(sshPrivate)), right},
		"passphrase": {[]Recipient{passphrase}, WithPassword, right, wrong},
	} {
		t.Run(name, func(t *testing.T) {
			file := write(t, c.to...)
			if bytes.Contains(file, []byte("cluster1")) {
				t.Error("the file shows what it contains")
			}
			how, in, err := Peek(bytes.NewReader(file))
			if err != nil || how != c.how {
				t.Fatalf("encryption %v: %v", how, err)
			}
			plain, err := Decrypt(in, c.with)
			if err != nil {
				t.Fatal(err)
			}
			check(t, plain)
			if _, err := Decrypt(bytes.NewReader(file), c.not); err == nil || !strings.Contains(err.Error(), "does not open") {
				t.Errorf("with another key: %v", err)
			}
			for _, size := range []int{len(file) - 1, len(file) / 2} {
				plain, err := Decrypt(bytes.NewReader(file[:size]), c.with)
				if err == nil {
					_, _, err = Read(plain)
				}
				if !errors.Is(err, ErrDamaged) {
					t.Errorf("the first %d of %d bytes: %v", size, len(file), err)
				}
			}
		})
	}
	for _, text := range []string{"", "age1nonsense", "ssh-ed25519 nonsense", key.String()} {
		if _, err := ParseRecipients(text); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q as a public key: %v", text, err)
		}
	}
}

// Every truncated or changed file is refused.
func TestDamage(t *testing.T) {
	file := write(t)
	check(t, bytes.NewReader(file))
	for size := range file {
		if _, _, err := Read(bytes.NewReader(file[:size])); err == nil {
			t.Fatalf("the first %d of %d bytes are accepted", size, len(file))
		}
	}
	for at := range file {
		changed := bytes.Clone(file)
		changed[at] ^= 0x10
		_, s, err := Read(bytes.NewReader(changed))
		if err != nil {
			continue
		}
		// The checksum does not cover some gzip header fields, which do not affect the content (RFC 1952, 2.3.1: time, flags, OS).
		if _, want, _ := Read(bytes.NewReader(file)); !reflect.DeepEqual(dump(t, s), dump(t, want)) {
			t.Errorf("a change of byte %d is not noticed", at)
		}
	}
	if _, _, err := Read(bytes.NewReader(append(bytes.Clone(file), '\n'))); !errors.Is(err, ErrDamaged) {
		t.Errorf("with data after the end: %v", err)
	}
	for _, text := range []string{"", "meshd", "PK\x03\x04 something else entirely", "meshd backup 2\n", "meshd backup 1"} {
		_, _, err := Read(strings.NewReader(text))
		if !errors.Is(err, ErrForeign) && !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if _, _, err := Peek(strings.NewReader("PK\x03\x04")); !errors.Is(err, ErrForeign) {
		t.Errorf("a foreign file: %v", err)
	}
}

func dump(t testing.TB, s *store.Store) string {
	t.Helper()
	var out bytes.Buffer
	if err := s.Snapshot()(&out); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// Backups written by any release must stay readable. Never regenerate these files; add new ones for new format versions.
func TestFormats(t *testing.T) {
	if *update {
		public, err := os.ReadFile("testdata/ssh.pub")
		if err != nil {
			t.Fatal(err)
		}
		to, err := ParseRecipients(string(public))
		if err != nil {
			t.Fatal(err)
		}
		for name, file := range map[string][]byte{"testdata/format1.backup": write(t), "testdata/format1.age": write(t, to...)} {
			if err := os.WriteFile(name, file, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	file, err := os.ReadFile("testdata/format1.backup")
	if err != nil {
		t.Fatal(err)
	}
	check(t, bytes.NewReader(file))
	if file, err = os.ReadFile("testdata/format1.age"); err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile("testdata/ssh")
	if err != nil {
		t.Fatal(err)
	}
	ids, err := ParseIdentities(string(key), nil)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := Decrypt(bytes.NewReader(file), ids...)
	if err != nil {
		t.Fatal(err)
	}
	check(t, plain)
}

// A small, highly compressed file must not exhaust memory.
func TestReadRefusesBombs(t *testing.T) {
	if testing.Short() {
		t.Skip("compresses 64 MiB")
	}
	var file bytes.Buffer
	file.WriteString("meshd backup 1\n")
	z := gzip.NewWriter(&file)
	if _, err := fmt.Fprintln(z, "{}"); err != nil {
		t.Fatal(err)
	}
	blanks := bytes.Repeat([]byte(" "), 1<<20)
	for range 64 {
		if _, err := z.Write(blanks); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Read(&file); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "larger than the file") {
		t.Errorf("error %v", err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(write(f))
	f.Add([]byte("meshd backup 1\n"))
	f.Add([]byte("age-encryption.org/v1\n-> scrypt x\n"))
	f.Fuzz(func(t *testing.T, file []byte) {
		_, _, _ = Peek(bytes.NewReader(file))
		_, s, err := Read(bytes.NewReader(file))
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := Write(&again, s, ""); err != nil {
			t.Fatal(err)
		}
		_, same, err := Read(&again)
		if err != nil {
			t.Fatal(err)
		}
		if dump(t, same) != dump(t, s) {
			t.Error("a backup of what was read differs")
		}
	})
}
