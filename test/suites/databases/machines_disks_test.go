package databases

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/certs"
)

// snapshot is a copy of a machine's disk.
type snapshot struct {
	dir             string
	containerdStore bool
}

// takeSnapshot copies the disk of a machine, either while it runs or between a power cut and a start.
func (m *machines) takeSnapshot(machine string) snapshot {
	s := snapshot{m.lab.Disk(machine) + ".snapshot", m.usesContainerdStore(machine)}
	if m.rng.IntN(3) == 0 {
		m.powerOff(machine)
		m.copyDisk(m.lab.Disk(machine), s.dir, "")
		m.powerOn(machine)
	} else {
		thaw := m.freeze(machine)
		m.copyDisk(m.lab.Disk(machine), s.dir, "")
		thaw()
	}
	m.logf("took a snapshot of %s", machine)
	m.recoversAlone()
	return s
}

// bootFrom starts a stopped machine from a snapshot, which is used up.
func (m *machines) bootFrom(s snapshot, machine string) {
	m.must(os.RemoveAll(m.lab.Disk(machine)))
	m.must(os.Rename(s.dir, m.lab.Disk(machine)))
	m.must(m.lab.UseContainerdStore(machine, s.containerdStore))
	m.logf("%s boots from the snapshot", machine)
	m.powerOn(machine)
}

// layers are the directories with images. Their files are large and do not change, so copies of a disk share them.
var layers = []string{
	"/docker/overlay2", "/containerd/io.containerd.content.v1.content", "/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots",
}

func (m *machines) copyDisk(from, to, dir string) {
	entries, err := os.ReadDir(from + dir)
	m.must(err)
	m.must(os.MkdirAll(to+dir, 0o711))
	for _, e := range entries {
		path, flags := dir+"/"+e.Name(), "-a"
		if slices.ContainsFunc(layers, func(l string) bool { return strings.HasPrefix(l, path+"/") }) {
			m.copyDisk(from, to, path)
			continue
		}
		if slices.Contains(layers, path) {
			flags = "-al"
		}
		if out, err := exec.Command("cp", flags, from+path, to+path).CombinedOutput(); err != nil {
			m.t.Fatalf("cp: %v: %s", err, out)
		}
	}
}

func (m *machines) usesContainerdStore(machine string) bool {
	r, err := m.nodes[machine].engine.Info(m.t.Context(), client.InfoOptions{})
	m.must(err)
	return strings.Contains(fmt.Sprint(r.Info.DriverStatus), "io.containerd.snapshotter")
}

// ownCA gives the cluster a root whose key the drill has.
func (m *machines) ownCA() {
	if m.ca != nil {
		return
	}
	ca, err := certs.NewCA()
	m.must(err)
	pair, err := tls.X509KeyPair(ca.CertPEM(), ca.KeyPEM())
	m.must(err)
	pair.Leaf.NotBefore = time.Now().AddDate(-1, 0, 0) // a root is older than what it has signed
	der, err := x509.CreateCertificate(rand.Reader, pair.Leaf, pair.Leaf, pair.Leaf.PublicKey, pair.PrivateKey)
	m.must(err)
	dir := m.t.TempDir()
	m.must(os.WriteFile(dir+"/cert", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	m.must(os.WriteFile(dir+"/key", ca.KeyPEM(), 0o600))
	m.operate("swarm", "ca", "--rotate", "--quiet", "--ca-cert", dir+"/cert", "--ca-key", dir+"/key")
	m.ca = &pair
	m.recoversAlone()
}

// backdate replaces the certificate of a stopped machine with one that differs only in having expired yesterday.
func (m *machines) backdate(machine string) {
	path := filepath.Join(m.lab.Disk(machine), "meshd", "certificates", "node.pem")
	text, err := os.ReadFile(path)
	m.must(err)
	start := bytes.Index(text, []byte("-----BEGIN CERTIFICATE"))
	block, rest := pem.Decode(text[start:])
	leaf, err := x509.ParseCertificate(block.Bytes)
	m.must(err)
	end := time.Now().AddDate(0, 0, -1)
	leaf.NotBefore, leaf.NotAfter, leaf.ExtraExtensions = end.Add(-certs.DefaultLife), end, leaf.Extensions
	block.Bytes, err = x509.CreateCertificate(rand.Reader, leaf, m.ca.Leaf, leaf.PublicKey, m.ca.PrivateKey)
	m.must(err)
	m.must(os.WriteFile(path, slices.Concat(text[:start], pem.EncodeToMemory(block), rest), 0o600))
}
