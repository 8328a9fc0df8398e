package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/meshd/meshd/test/bench/table"
)

// volumeBench moves volumes between two workers, and backs them up to a folder of the manager.
type volumeBench struct {
	script
	table *table.Table
	// dir is a temporary directory that all nodes see.
	dir string
}

const otherWay = "the other way"

func benchVolumes(ctx context.Context, n *netBench) (err error) {
	b := &volumeBench{script: script{netBench: n}, table: table.New(otherWay, ourName)}
	if b.dir, err = os.MkdirTemp("/var/tmp", "meshd-bench"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	defer b.table.Print(os.Stdout, goalOf)
	return b.measureFigures(ctx, "large,small,pause,backup,recovery", map[string]func(context.Context){
		"large":  func(ctx context.Context) { b.copies(ctx, fileSet{"large", 4, 512 << 20}) },
		"small":  func(ctx context.Context) { b.copies(ctx, fileSet{"small", 100_000, 4000}) },
		"backup": func(ctx context.Context) { b.backups(ctx, fileSet{"documents", 2000, 512 << 10}) },
		"pause":  b.pauses, "recovery": b.recovery,
	})
}

func (b *volumeBench) add(row string, other, ours float64) {
	if b.err == nil {
		b.table.Add(row, otherWay, other)
		b.table.Add(row, ourName, ours)
	}
}

// seconds measures steps that begin with an idle disk.
func seconds(steps func()) float64 {
	syscall.Sync()
	began := time.Now()
	steps()
	return time.Since(began).Seconds()
}

// workers returns the source and the target of a round.
func workers(round int) (from, to string) {
	return fmt.Sprint("node", 2+round%2), fmt.Sprint("node", 3-round%2)
}

func (b *volumeBench) dirOf(ctx context.Context, node, volume string) string {
	return b.on(ctx, node, "docker", "volume", "inspect", "--format={{.Mountpoint}}", volume)
}

// fileSet is a volume with files of random bytes.
type fileSet struct {
	name        string
	files, size int
}

// write writes every nth file, with 100 in each directory.
func (s fileSet) write(dir string, nth int) error {
	data := make([]byte, s.size)
	for i := 0; i < s.files; i += nth {
		rand.Read(data)
		path := fmt.Sprintf("%s/%d/%d", dir, i/100, i)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// create creates the volume on node2 and returns its directory.
func (b *volumeBench) create(ctx context.Context, s fileSet) string {
	b.on(ctx, "node2", "docker", "volume", "create", s.name)
	dir := b.dirOf(ctx, "node2", s.name)
	b.step(func() error { return s.write(dir, 1) })
	time.Sleep(settle)
	return dir
}

// removeOld removes the copies that moves have left on a node.
func (b *volumeBench) removeOld(ctx context.Context, node string) {
	for name := range strings.FieldsSeq(b.on(ctx, node, "docker", "volume", "ls", "--quiet", "--filter=name=.old-")) {
		b.on(ctx, node, "docker", "volume", "rm", name)
	}
}

// copies compares a whole move of a volume without a service to rsync and sync.
func (b *volumeBench) copies(ctx context.Context, s fileSet) {
	key := filepath.Join(b.dir, s.name+".key")
	ssh := "ssh -F none -o BatchMode=yes -o IdentitiesOnly=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i " + key
	b.step(func() error { return b.lab.Load(ctx, "build/bench/rsync.tar") })
	b.on(ctx, "node1", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	for _, node := range []string{"node2", "node3"} {
		b.on(ctx, node, "docker", "run", "--detach", "--name=rsync", "--network=host", "--security-opt=seccomp=unconfined",
			"--volume=copies:/data", "--env=KEY="+b.on(ctx, node, "cat", key+".pub"), "bench/rsync")
		defer b.on(ctx, node, "docker", "rm", "--force", "rsync")
	}
	b.create(ctx, s)
	megabytes := float64(s.files*s.size) / 1e6
	for round := 0; round < b.rounds && b.err == nil; round++ {
		from, to := workers(round)
		dir, copies := b.dirOf(ctx, from, s.name), b.dirOf(ctx, to, "copies")
		tidy := s.files < 1000 // ext4 can be slow to create files after many were removed
		rsync := func(name, prefix string, flags ...string) float64 {
			name = fmt.Sprint(s.name, name, round)
			if tidy {
				defer b.step(func() error { return os.RemoveAll(filepath.Join(copies, name)) })
			}
			return megabytes / seconds(func() {
				b.on(ctx, from, append([]string{"rsync", "-a", dir + "/", b.address[to] + prefix + name}, flags...)...)
				b.on(ctx, to, "sync", "--file-system", copies)
			})
		}
		encrypted, plain := rsync("ssh", ":/data/", "--rsh="+ssh), rsync("daemon", "::data/")
		ours := megabytes / seconds(func() { b.meshctl(ctx, "volume", "move", s.name, "--to", to, "--rate=0") })
		b.add(fmt.Sprintf("copy of %d %s files, against rsync over ssh, MB/s", s.files, s.name), encrypted, ours)
		b.add(fmt.Sprintf("copy of %d %s files, against rsync's daemon, MB/s", s.files, s.name), plain, ours)
		if tidy {
			b.removeOld(ctx, from)
		}
	}
}

// backups compares backups of a running service's volume to restic with a repository on the node's own disk.
func (b *volumeBench) backups(ctx context.Context, s fileSet) {
	dir, password := b.create(ctx, s), b.setTarget(ctx)
	restic := func(args ...string) {
		b.on(ctx, "node2", append([]string{b.beside("meshd-restic"), "-r", b.dir + "/alone", "-p", password, "--cache-dir", b.dir + "/cache"}, args...)...)
	}
	both := func(row string) {
		ours := seconds(func() { b.meshctl(ctx, "volume", "backup", s.name) })
		b.add(row+", against restic alone, s", seconds(func() { restic("backup", dir) }), ours)
	}
	restic("init")
	b.meshctl(ctx, "service", "create", "--name=documents", "--constraint=node.hostname==node2", "--mount=src="+s.name+",dst=/data", benchImage)
	both("first backup of 1 GB")
	for round := 0; round < b.rounds && b.err == nil; round++ {
		b.step(func() error { return s.write(dir, 100) })
		time.Sleep(settle)
		both("backup after 1 % has changed")
		b.step(func() error { return s.write(dir, 100) })
		both("backup after 1 % has changed just now")
	}
}

// setTarget sets the target of backups unless there is one, and returns the file with its password.
func (b *volumeBench) setTarget(ctx context.Context) string {
	target, password := filepath.Join(b.dir, "target"), filepath.Join(b.dir, "password")
	if _, err := os.Stat(target); err != nil {
		b.step(func() error {
			return cmp.Or(os.Mkdir(target, 0o700), os.WriteFile(password, []byte(rand.Text()), 0o600))
		})
		b.meshctl(ctx, "volume", "target", "set", target, "--password-file", password)
	}
	return password
}
