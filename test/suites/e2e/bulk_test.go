package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// testRelayedImage checks that an image travels between workers whose firewall drops packets for the control port.
func testRelayedImage(t *testing.T, r *registry) {
	image := r.publish("relayed:1", "relayed")
	r.must(r.known, "node1", "service", "create", "-d", "--with-registry-auth", "--name", "near", "--constraint", "node.hostname==node2", image)
	r.versionRuns("near", "relayed", 1)
	nft := func(rules string) { r.cluster.must("ip", "netns", "exec", r.name+"-node2", "nft", rules) }
	nft("table inet closed { chain input { type filter hook input priority -10; tcp dport 2377 drop; }; }")
	defer nft("delete table inet closed")
	r.restartMeshd("node3") // ends its idle connections to node2, which would have to time out
	r.stop()
	defer r.start()
	r.mustDocker("node1", "service", "create", "-d", "--name", "far", "--constraint", "node.hostname==node3", r.addr+"/"+r.imageOf("near"))
	r.versionRuns("far", "relayed", 1)
	if log := r.cluster.must("meshctl", "lab", "logs", "--name", r.name, "node3"); !strings.Contains(log, "transfers go through a manager") {
		t.Error("node3 has not logged the detour")
	}
	r.mustDocker("node1", "service", "rm", "near", "far")
}

func (r *registry) restartMeshd(node string) {
	r.t.Helper()
	r.signal(node, lab.Meshd, syscall.SIGTERM)
	r.cluster.must("meshctl", "lab", "start", "--name", r.name, node)
	r.eventually("the manager accepts changes, and all nodes are ready", func() error {
		if got := r.docker("node1", "node", "update", "--availability", "active", node); got.code != 0 {
			return fmt.Errorf("%v", got)
		}
		return readyNodes(r.cluster, "node1", 3)
	})
}

// testCredentialHelper checks that the manager's helper replaces expired credentials, for lookups and for the pulls of a worker.
func testCredentialHelper(t *testing.T, r *registry, flags func(node, flags string)) {
	helper := filepath.Join(r.dir, "helper")
	r.write("helper", "#!/bin/sh\ncat \"$0.json\" || { echo 'access denied: no role'; exit 1; }")
	if err := os.Chmod(helper, 0o700); err != nil {
		t.Fatal(err)
	}
	flags("node1", "--credential-helper "+r.addr+"="+helper)
	r.restartMeshd("node1")
	image := r.publish("helped:1", "first")
	got := r.as(r.other, "node1", "service", "create", "-d", "--with-registry-auth", "--name", "helped", "--constraint", "node.hostname==node2", image)
	if !strings.Contains(got.err, "no role") {
		t.Errorf("want a warning with the helper's error: %v", got)
	}
	r.complains("helped", "node2 Preparing", "credential helper", "no role")
	r.write("helper.json", fmt.Sprintf(`{"Username":%q,"Secret":%q}`, registryUser, registryPassword))
	r.versionRuns("helped", "first", 1)
	r.must("", "node1", "service", "update", "-d", "--image", r.publish("helped:2", "second"), "helped")
	if got := r.imageOf("helped"); !strings.HasPrefix(got, "helped:2@sha256:") {
		t.Errorf("the image is %s, without a digest", got)
	}
	r.versionRuns("helped", "second", 1)
	r.remove("helped")
	flags("node1", "") // later steps test stored credentials
	r.restartMeshd("node1")
}
