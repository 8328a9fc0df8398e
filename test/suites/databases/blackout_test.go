package databases

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// blackout is a drill whose nodes lose unsynced data. meshd has a disk of its own, so that the syncs of other programs do not hide a missing one.
type blackout struct {
	*drill
	engineDisks, stateDisks []loopDisk
	secrets                 []string // all that were acknowledged
	certificate             string   // of the site
}

func TestBlackout(t *testing.T) {
	long.Only(t)
	need.Lab(t)
	need.Full(t)
	b := newBlackout(t, primary)
	defer func() {
		if t.Failed() {
			b.dump()
		}
	}()
	b.cutPower("the nodes have joined")
	b.require("all nodes are ready", b.nodesReady)
	b.leaveAndJoin(b.nodes[nodes[2]])

	b.loadImages("apps/databases.tar", "apps/client.tar", "sample.tar")
	b.meshctl("volume", "target", "set", t.TempDir())
	b.install(filepath.Join("testdata", "alone.yaml"))
	b.awaitWrites(b.stacks())
	b.orderCertificate()
	b.cutWhileWriting("a database and a site have started")
	b.wantEverything()

	b.meshctl("swarm", "ca", "--rotate", "--quiet")
	ca := b.meshctl("swarm", "ca")
	b.cutWhileWriting("the nodes have new certificates")
	b.wantEverything()
	if now := b.meshctl("swarm", "ca"); now != ca {
		t.Errorf("the cluster's CA is\n%swant\n%s", now, ca)
	}
}

func newBlackout(t *testing.T, services ...service) *blackout {
	b := &blackout{drill: &drill{t: t, services: services, ledgers: t.TempDir(), nodes: map[string]node{}, emptyStarts: map[string]string{}}}
	name := labname.Of("blackout")
	images, err := filepath.EvalSymlinks(t.TempDir())
	b.must(err)
	labtest.Reserve(t, name, nil, nil) // removing the lab unmounts the disks, before their images are deleted
	for _, n := range nodes {
		dir := filepath.Join("/var/lib/meshd-lab", name, n)
		b.engineDisks = append(b.engineDisks, loopDisk{filepath.Join(images, n), dir})
		b.stateDisks = append(b.stateDisks, loopDisk{filepath.Join(images, n+"-meshd"), filepath.Join(dir, "meshd")})
	}
	for _, disk := range slices.Concat(b.engineDisks, b.stateDisks) {
		b.must(disk.format(t.Context()))
		b.must(disk.mount(t.Context()))
	}
	b.up(lab.Options{Name: name})
	b.loadImages()
	return b
}

// loadImages also syncs the engines' disks, because an engine does not sync all of its own files.
func (b *blackout) loadImages(archives ...string) {
	b.lab.LoadBuilt(b.t, archives...)
	for _, disk := range b.engineDisks {
		b.must(disk.sh(b.t.Context(), `sync -f "$2"`))
	}
}

func (b *blackout) onAllNodes(do func(context.Context, string) error) {
	b.t.Helper()
	var group errgroup.Group
	for _, n := range nodes {
		group.Go(func() error { return do(b.t.Context(), n) })
	}
	b.must(group.Wait())
}

// cutPower cuts the power of all nodes, and starts them again. The disks go first, because the kernel syncs one when a container on it ends.
func (b *blackout) cutPower(after string) {
	b.t.Logf("%s power cut after %s", time.Now().UTC().Format(time.TimeOnly), after)
	unsynced := filepath.Join(b.stateDisks[0].dir, rand.Text())
	b.must(os.WriteFile(unsynced, []byte(after), 0o600))
	for _, disk := range slices.Concat(b.stateDisks, b.engineDisks) {
		b.must(disk.cut())
	}
	b.onAllNodes(b.lab.Kill)
	for _, disk := range b.engineDisks {
		b.must(disk.unmount(b.t.Context()))
	}
	for _, disk := range slices.Concat(b.engineDisks, b.stateDisks) {
		b.require("the disk is mounted", disk.mount)
	}
	if text, _ := os.ReadFile(unsynced); string(text) == after {
		b.t.Fatal("an unsynced file has survived the power cut")
	}
	b.onAllNodes(b.lab.Start)
}

// cutWhileWriting cuts the power while a client creates secrets.
func (b *blackout) cutWhileWriting(after string) {
	create := func(ctx context.Context) error {
		spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: rand.Text()}, Data: []byte(after)}
		_, err := b.nodes[nodes[0]].meshd.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
		if err == nil {
			b.secrets = append(b.secrets, spec.Name)
		}
		return err
	}
	b.require("a secret is stored", create)
	ctx, cancel := context.WithCancel(b.t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	writer.Go(func() {
		for create(ctx) == nil {
		}
	})
	b.cutPower(after)
}

func (b *blackout) leaveAndJoin(n node) {
	token := strings.TrimSpace(b.meshctl("swarm", "join-token", "--quiet", "manager"))
	b.operate("node", "demote", n.Name)
	b.require("the node leaves", func(ctx context.Context) error {
		_, err := n.meshd.SwarmLeave(ctx, client.SwarmLeaveOptions{})
		return err
	})
	b.cutPower("a node has left")
	state, err := docker(b.t.Context(), n.Socket, "info", "--format", "{{.Swarm.LocalNodeState}}")
	if b.must(err); state != "inactive\n" {
		b.t.Fatalf("the node that has left is %q, want inactive", state)
	}
	b.operate("node", "rm", "--force", n.Name)
	_, err = docker(b.t.Context(), n.Socket, "swarm", "join", "--token", token, b.nodes[nodes[0]].Address)
	b.must(err)
}

// wantEverything is wantData for a cluster that also has the site.
func (b *blackout) wantEverything() {
	b.wantData()
	for _, n := range b.nodes {
		if got := b.servedBy(n); got != b.certificate {
			b.t.Fatalf("%s serves the certificate %s, want %s", n.Name, got, b.certificate)
		}
	}
}

// wantData checks that the cluster recovers without help, and has all keys and secrets that it has acknowledged. The clients need the
// data of a secret to log in.
func (b *blackout) wantData() {
	b.require("all nodes are ready", b.nodesReady)
	b.require("all services run", b.converged)
	b.awaitWrites(b.stacks())
	b.require("the database has all acknowledged keys", b.keysPresent(b.acknowledged()))
	for _, n := range b.nodes {
		b.require(n.Name+" has all secrets", func(ctx context.Context) error {
			names, err := docker(ctx, n.Socket, "secret", "ls", "--format", "{{.Name}}")
			if lost := missing(b.secrets, strings.Fields(names)); err == nil && len(lost) > 0 {
				err = fmt.Errorf("it lacks %d of %d", len(lost), len(b.secrets))
			}
			return err
		})
	}
	b.t.Logf("kept %d keys and %d secrets", len(b.acknowledged()[primary.stack]), len(b.secrets))
}
