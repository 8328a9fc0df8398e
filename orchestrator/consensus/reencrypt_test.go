package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/test/support/eventually"
)

// openVaulted opens a manager's data with the vault in its directory.
func openVaulted(t *testing.T, dir string, unlock certs.UnlockKey, reached func(string)) (*disk, *certs.Vault) {
	t.Helper()
	vault, err := certs.OpenVault(dir, unlock, false)
	noError(t, err)
	d, err := openDisk(Config{Dir: dir, Vault: vault, Logger: discard(), onStep: reached}, newRaftLogger(discard()), nil)
	noError(t, err)
	t.Cleanup(func() { d.Close() })
	return d, vault
}

func reencrypt(t *testing.T, d *disk, vault *certs.Vault) {
	t.Helper()
	_, trans := raft.NewInmemTransport("")
	noError(t, vault.DropOldKeys(func() error { return d.reencrypt(t.Context(), trans) }))
}

// contents returns all data that raft can read: entries, values and the newest snapshot.
func contents(t *testing.T, d *disk) map[string]string {
	t.Helper()
	out := map[string]string{}
	first, err := d.logs.FirstIndex()
	noError(t, err)
	last, err := d.logs.LastIndex()
	noError(t, err)
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		noError(t, d.logs.GetLog(i, &l))
		out[fmt.Sprint("entry ", i)] = fmt.Sprint(l.Term, l.Type, l.Data)
	}
	for _, key := range stableKeys() {
		value, err := d.stable.Get([]byte(key))
		noError(t, err)
		out[key] = string(value)
	}
	list, err := d.snapshots.List()
	noError(t, err)
	_, r, err := d.snapshots.Open(list[0].ID)
	noError(t, err)
	defer r.Close()
	var state bytes.Buffer
	_, err = state.ReadFrom(r)
	noError(t, err)
	out["snapshot"] = fmt.Sprint(list[0].Index, list[0].Term, list[0].Configuration, state.String())
	return out
}

func same(t *testing.T, what string, got, want map[string]string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s: %d values, want %d", what, len(got), len(want))
	}
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s: %s is %.80q, want %.80q", what, k, got[k], v)
		}
	}
}

// ciphertexts returns all encrypted data in a manager's log and snapshots.
func ciphertexts(t *testing.T, dir string) [][]byte {
	t.Helper()
	var out [][]byte
	db, err := bbolt.Open(filepath.Join(dir, logFile), 0o600, &bbolt.Options{ReadOnly: true})
	noError(t, err)
	defer db.Close()
	noError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, v []byte) error {
				out = append(out, bytes.Clone(v))
				return nil
			})
		})
	}))
	paths, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	noError(t, err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		noError(t, err)
		out = append(out, data[:64])
	}
	return out
}

// After a change of the unlock key, a copy of the old key file decrypts nothing on disk. No old
// ciphertext is left, not even in free pages of the log.
func TestOldKeyIsUselessAfterReencrypt(t *testing.T) {
	t.Parallel()
	dir := writtenDir(t)
	oldKey, err := os.ReadFile(filepath.Join(dir, "raft.key"))
	noError(t, err)
	before := ciphertexts(t, dir)
	d, vault := openVaulted(t, dir, nil, nil)
	want := contents(t, d)
	unlock := certs.NewUnlockKey()
	noError(t, vault.Lock(unlock))
	reencrypt(t, d, vault)
	same(t, "while open", contents(t, d), want)
	noError(t, d.Close())
	for _, path := range files(t, dir) {
		data, err := os.ReadFile(path)
		noError(t, err)
		for _, old := range before {
			if bytes.Contains(data, old) {
				t.Errorf("%s still contains data that the old key decrypts", path)
				break
			}
		}
	}
	again, _ := openVaulted(t, dir, unlock, nil)
	same(t, "opened again", contents(t, again), want)
	noError(t, again.Close())

	noError(t, os.WriteFile(filepath.Join(dir, "raft.key"), oldKey, 0o600))
	if err := openAll(dir); err == nil {
		t.Error("the old key file opens the new state")
	}
	old, err := certs.OpenVault(dir, nil, false)
	noError(t, err)
	log := &sealedLogs{disk: &disk{aead: old.AEAD()}}
	log.LogStore, err = openLogStore(filepath.Join(dir, logFile))
	noError(t, err)
	defer log.LogStore.(interface{ Close() error }).Close()
	last, err := log.LastIndex()
	noError(t, err)
	if last < 20 {
		t.Errorf("the last entry is %d", last)
	}
	for i := uint64(1); i <= last; i++ {
		if err := log.GetLog(i, &raft.Log{}); err == nil || errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d with the old key: %v", i, err)
		}
	}
}

func files(t *testing.T, dir string) []string {
	t.Helper()
	var out []string
	noError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			out = append(out, path)
		}
		return err
	}))
	return out
}

// After a power loss at any step, the new unlock key opens all data, the old one opens nothing,
// and the reencryption can be completed.
func TestPowerLossDuringReencrypt(t *testing.T) {
	t.Parallel()
	dir, first, second := writtenDir(t), certs.NewUnlockKey(), certs.NewUnlockKey()
	cuts := map[string]string{}
	var names []string
	reached := func(step string) {
		name := fmt.Sprint(len(names), " ", step)
		names = append(names, name)
		cuts[name] = t.TempDir()
		noError(t, os.CopyFS(cuts[name], os.DirFS(dir)))
	}
	d, vault := openVaulted(t, dir, nil, reached)
	noError(t, vault.Lock(first))
	reencrypt(t, d, vault)
	want := contents(t, d)
	names, cuts = nil, map[string]string{}

	noError(t, vault.Lock(second))
	reached("key file written")
	noError(t, vault.DropOldKeys(func() error {
		_, trans := raft.NewInmemTransport("")
		noError(t, d.reencrypt(t.Context(), trans))
		reached("all encrypted")
		return nil
	}))
	reached("old key dropped")
	if len(names) < 7 {
		t.Errorf("only these steps were called: %q", names)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			dir := cuts[name]
			if _, err := certs.OpenVault(dir, first, false); !errors.Is(err, certs.ErrUnlockKey) {
				t.Errorf("with the old unlock key: %v", err)
			}
			d, vault := openVaulted(t, dir, second, nil)
			same(t, "after the power cut", contents(t, d), want)
			reencrypt(t, d, vault)
			noError(t, d.Close())
			d, vault = openVaulted(t, dir, second, nil)
			same(t, "after completion", contents(t, d), want)
			noError(t, vault.DropOldKeys(func() error { t.Error("there is still an old key"); return nil }))
			for _, path := range files(t, dir) {
				if filepath.Ext(path) == newLogSuffix || filepath.Ext(filepath.Dir(path)) == tmpSuffix {
					t.Errorf("%s was not removed", path)
				}
			}
		})
	}
}

// The log is copied while raft appends, compacts and truncates it. A map serves as the model.
func TestLogChangesDuringReencrypt(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	dir := t.TempDir()
	vault, err := certs.OpenVault(dir, nil, true)
	noError(t, err)
	d, err := openDisk(Config{Dir: dir, Vault: vault, Logger: discard()}, newRaftLogger(discard()), nil)
	noError(t, err)
	t.Cleanup(func() { d.Close() })

	model := map[uint64]string{}
	first, next, term := uint64(1), uint64(1), uint64(1)
	step := func() {
		switch n := rng.IntN(20); {
		case n == 0 && next-first > 100: // as after a snapshot
			cut := first + uint64(rng.IntN(50))
			noError(t, d.logs.DeleteRange(first, cut))
			for ; first <= cut; first++ {
				delete(model, first)
			}
		case n == 1 && next-first > 100: // as after a conflict with a new leader
			cut := next - 1 - uint64(rng.IntN(50))
			noError(t, d.logs.DeleteRange(cut, next-1))
			for ; next > cut; next-- {
				delete(model, next-1)
			}
			term++
			noError(t, d.stable.SetUint64([]byte("CurrentTerm"), term))
		default:
			var logs []*raft.Log
			for range 1 + rng.IntN(40) {
				data := fmt.Sprint(rng.Uint64())
				logs = append(logs, &raft.Log{Index: next, Term: term, Data: []byte(data)})
				model[next] = data
				next++
			}
			noError(t, d.logs.StoreLogs(logs))
		}
	}
	for range 50 {
		step()
	}
	for range 8 {
		noError(t, vault.Lock(certs.NewUnlockKey()))
		var done sync.WaitGroup
		done.Go(func() {
			if err := vault.DropOldKeys(func() error { return d.reencryptLog(t.Context()) }); err != nil {
				t.Error(err)
			}
		})
		for range 25 {
			step()
		}
		done.Wait()
	}
	var got []uint64
	for i := uint64(1); i < next+100; i++ {
		var l raft.Log
		err := d.file.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue
		}
		noError(t, err)
		noError(t, openLog(d.aead, &l))
		if got = append(got, i); string(l.Data) != model[i] {
			t.Errorf("entry %d is %q, want %q", i, l.Data, model[i])
		}
	}
	if len(got) != len(model) || got[0] != first || !slices.IsSorted(got) {
		t.Errorf("%d entries from %d, want %d from %d", len(got), got[0], len(model), first)
	}
	if value, err := d.stable.GetUint64([]byte("CurrentTerm")); term > 1 && (err != nil || value != term) {
		t.Errorf("the term is %d (%v), want %d", value, err, term)
	}
}

// Managers get new keys while they write, first one after the other, then all at once. After a
// restart with the newest unlock key they have all acknowledged writes.
func TestWritesDuringReencrypt(t *testing.T) {
	t.Parallel()
	c := newTCPCluster(t, 0)
	for i := range 3 {
		p := c.prepare(fmt.Sprint("node", i+1), t.TempDir())
		var err error
		p.vault, err = certs.OpenVault(p.dir, nil, true)
		noError(t, err)
		c.start(p)
		c.peers = append(c.peers, p)
		if i == 0 {
			noError(t, p.Bootstrap())
		} else {
			c.addVoter(c.peers[0], p)
		}
	}
	// Raft takes no snapshot between a configuration change and the next write.
	_, err := c.peers[0].Propose(ctx(t), createConfig("w-0"))
	noError(t, err)
	for _, p := range c.peers {
		noError(t, p.Barrier(ctx(t)))
	}
	unlock := certs.NewUnlockKey()
	var rotations sync.WaitGroup
	for _, p := range c.peers {
		rotations.Go(func() {
			for _, key := range []certs.UnlockKey{certs.NewUnlockKey(), nil, unlock} {
				err := p.vault.Lock(key)
				if err == nil {
					err = p.vault.DropOldKeys(func() error { return p.Reencrypt(t.Context()) })
				}
				if err = errors.Join(err, p.Snapshot()); err != nil {
					t.Errorf("%s: %v", p.id, err)
				}
			}
		})
	}
	const writes = 60
	for i := 1; i < writes; i++ {
		_, err := c.peers[i%3].Propose(ctx(t), createConfig(fmt.Sprint("w-", i)))
		noError(t, err)
	}
	rotations.Wait()
	for _, p := range c.peers {
		p.down()
	}
	for _, p := range c.peers {
		var err error
		p.vault, err = certs.OpenVault(p.dir, unlock, false)
		noError(t, err)
		c.start(p)
	}
	for _, p := range c.peers {
		eventually.True(t, p.id+" has all writes", func() bool { return p.Barrier(ctx(t)) == nil && count(p.store) == writes })
	}
}

// State of the first release, which had a single data key, can be opened with and without an
// unlock key, and can be reencrypted. That release wrote testdata/state-v1: a snapshot and a log
// with twelve configs in total, and the same data key in plaintext and locked.
func TestStateOfFirstRelease(t *testing.T) {
	t.Parallel()
	const configs = 12
	unlock, err := certs.ParseUnlockKey("SWMKEY-1-MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY")
	noError(t, err)
	for file, unlock := range map[string]certs.UnlockKey{"raft.key": nil, "raft.key.locked": unlock} {
		t.Run(file, func(t *testing.T) {
			c := newTCPCluster(t, 0)
			p := c.prepare("node1", t.TempDir())
			c.peers = append(c.peers, p)
			noError(t, os.CopyFS(p.dir, os.DirFS("testdata/state-v1")))
			if file != "raft.key" {
				noError(t, os.Rename(filepath.Join(p.dir, file), filepath.Join(p.dir, "raft.key")))
			}
			restart := func(unlock certs.UnlockKey) {
				var err error
				p.vault, err = certs.OpenVault(p.dir, unlock, false)
				noError(t, err)
				c.start(p)
				eventually.True(t, "it has everything", func() bool { return p.Barrier(ctx(t)) == nil })
				if n := count(p.store); n != configs || !has(p.store, "old-0") || !has(p.store, "old-11") {
					t.Errorf("%d configs, want %d", n, configs)
				}
			}
			restart(unlock)
			next := certs.NewUnlockKey()
			noError(t, p.vault.Lock(next))
			noError(t, p.vault.DropOldKeys(func() error { return p.Reencrypt(ctx(t)) }))
			p.down()
			restart(next)
		})
	}
}
