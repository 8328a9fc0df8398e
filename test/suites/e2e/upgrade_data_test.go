package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

// TestUpgradeAdoptsData upgrades release 0.7 under services whose data that does not protect.
func TestUpgradeAdoptsData(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	dir := t.TempDir()
	c := upEarlier(t, "e2eupdata", levelFourRelease, "--nodes", "2", "--managers", "1")
	nodes := []string{"node1", "node2"}
	c.makeImages()
	c.mesh("node1", "volume", "target", "set", t.TempDir())
	writer := []string{"--user", "0", "--stop-signal", "SIGKILL"}
	c.startOn("node2", "db", func() { c.create("db", append(writer, withVolume, "sample", "lock", "/data/lock")...) })
	c.startOn("node2", "bound", func() { c.createWriter("bound", "type=bind,source="+dir, writer...) })
	c.createWriter("split", "source=split", append(writer, "--replicas", "2")...)
	c.running("node1", "split", 2)
	anonymous := c.mustDocker("node2", "volume", "ls", "--quiet", "--filter", "label=com.docker.volume.anonymous")
	c.writeNote("node2", anonymous, "from before")

	containers := c.containers(nodes)
	c.upgradeHeld(nodes...)
	c.shows("volume ls --all-nodes --format {{.Name}}", "bound.bind-mounts db.1.at.data")
	c.shows("problem ls", "volume split is split")
	c.reads("db", "from before")
	now := c.containers(nodes)
	if !slices.Equal(now, containers) {
		t.Errorf("containers have changed:\n%q\nwant\n%q", now, containers)
	}

	c.restartsWith("db", "from before")
	c.must("meshctl", "lab", "partition", "--name", c.name, "node2")
	c.taskError("db", "is on node node2, which is down")
	c.taskError("bound", "is on node node2, which is down")
	operations := c.mustMeshctl("volume", "operations")
	if strings.Contains(operations, "backup") {
		t.Errorf("the upgrade has started backups: %s", operations)
	}
}
