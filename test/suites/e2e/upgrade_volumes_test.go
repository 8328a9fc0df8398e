package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"

	"github.com/meshd/meshd/test/support/long"
)

// levelTwoRelease is 0.3, the last release that knows a volume only by its name and node.
const levelTwoRelease = "d37aca29"

// TestUpgradeVolumes stops a cluster of release 0.3, and starts the present version on its volumes. Each volume has the name of the service
// that writes to it.
func TestUpgradeVolumes(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	target := t.TempDir()
	c := upEarlier(t, "e2eupvolumes", levelTwoRelease, "--nodes", "3", "--managers", "2")
	c.mesh("node1", "volume", "target", "set", target)
	c.populateVolumes()
	backups := c.backups("moved")
	if _, err := os.Stat(c.markFile("node1", "split")); err == nil {
		t.Fatal("the earlier release has marked a volume")
	}
	c.upgradeStopped("node1", "node2", "node3")

	c.reads("moved", "never backed up")
	c.reads("series", "first")
	c.checkMarked("split", "node1", "of the writer")
	c.reads("reader", "of the reader")
	c.mesh("node1", "volume", "backup", "series")
	c.checkSeries()
	join := c.adviceForSplit()
	if now := c.backups("moved"); !slices.Equal(now, backups) {
		t.Fatalf("the backups are %q, want %q", now, backups)
	}

	c.checkSplit(join)
	c.restartsWith("moved", "never backed up")
	c.checkPrune()
	c.mesh("node1", "volume", "restore", "--yes", "--id", backups[1], "moved")
	c.reads("moved", "before the move")
}

func (c *upgraded) populateVolumes() {
	writer := func(name, node, note string, flags ...string) {
		c.startOn(node, name, func() { c.createWriter(name, "source="+name, append(flags, "--stop-signal", "SIGKILL")...) })
		c.writeNote(node, name, note)
	}
	writer("moved", "node2", "before the move")
	c.mesh("node1", "volume", "backup", "moved")
	c.mesh("node1", "volume", "move", "moved", "--to", "node3")
	c.writeNote("node3", "moved", "after the move")
	c.mesh("node1", "volume", "backup", "moved")
	c.writeNote("node3", "moved", "never backed up")

	writer("series", "node1", "first", "--label", "mesh.backup.keep=2")
	c.mesh("node1", "volume", "backup", "series")
	c.mesh("node1", "volume", "move", "series", "--to", "node3")

	writer("idle", "node3", "at rest")
	writer("spared", "node2", "at rest too")
	c.mesh("node1", "volume", "backup", "idle")
	c.mesh("node1", "service", "scale", "idle=0", "spared=0")

	writer("split", "node1", "of the writer")
	c.startOn("node2", "reader", func() { c.create("reader", "--mount", "source=split,target=/data,readonly", image) })
	c.writeNote("node2", "split", "of the reader")
}

// startOn lets a new service start on a node without a constraint, by pausing the others.
func (c *upgraded) startOn(node, service string, create func()) {
	setOthers := func(availability string) {
		for _, n := range c.nodes() {
			if n.Name != node {
				c.mustDocker("node1", "node", "update", "--availability", availability, n.Name)
			}
		}
	}
	setOthers("pause")
	create()
	c.runsOnlyOn(service, node)
	setOthers("active")
}

// markFile returns the path of the file that identifies a volume.
func (c *upgraded) markFile(node, volume string) string {
	return filepath.Join(c.mustDocker(node, "volume", "inspect", "--format", "{{.Mountpoint}}", volume), "..", "meshd-receipt")
}

// checkMarked checks that a service has its copy of the volume split, and that this had a mark before the task started.
func (c *upgraded) checkMarked(service, node, note string) {
	c.reads(service, note)
	mark, err := os.Stat(c.markFile(node, "split"))
	if err != nil {
		c.t.Fatal(err)
	}
	c.running("node1", service, 1)
	tk := c.taskOf(service, node)
	text := c.mustDocker(node, "container", "inspect", "--format", "{{.State.StartedAt}}", tk.Name+"."+tk.ID)
	if started, err := time.Parse(time.RFC3339Nano, text); err != nil || started.Before(mark.ModTime()) {
		c.t.Errorf("%s started at %s, and its volume got a mark at %v", service, text, mark.ModTime())
	}
}

func (c *upgraded) writeNote(node, volume, text string) {
	dir := c.mustDocker(node, "volume", "inspect", "--format", "{{.Mountpoint}}", volume)
	if err := os.WriteFile(filepath.Join(dir, "note"), []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

func (c *upgraded) reads(service, note string) {
	c.t.Helper()
	c.shows("service exec "+service+" /bin/sample show /data/note", note)
}

func (c *upgraded) restartsWith(service, note string) {
	c.t.Helper()
	c.mesh("node1", "service", "update", "--force", "--no-resolve-image", "--update-monitor", "1s", service)
	c.reads(service, note)
}

// backups returns the IDs of a volume's backups, the newest first.
func (c *upgraded) backups(volume string) []string {
	c.t.Helper()
	r := c.meshctl("node1", "volume", "backups", "--format", "{{.ID}}", volume)
	if r.code != 0 {
		c.t.Fatal(r)
	}
	return strings.Fields(r.out)
}

// checkSeries checks that new backups push out the earlier ones, which those of another volume never do.
func (c *upgraded) checkSeries() {
	earlier := c.backups("series")
	c.mesh("node1", "volume", "backup", "series")
	c.eventually("the newest two backups are left", func() error {
		if now := c.backups("series"); len(now) != 2 || now[1] != earlier[0] {
			return fmt.Errorf("they are %q, and were %q", now, earlier)
		}
		return nil
	})
}

// adviceForSplit returns the arguments of the command that doctor names for the split volume.
func (c *upgraded) adviceForSplit() (args []string) {
	command := regexp.MustCompile(`meshctl (volume \w+ split( --\w+ \w+)*)`)
	c.eventually("doctor names a command for the split volume", func() error {
		r := c.meshctl("node1", "doctor")
		found := command.FindStringSubmatch(r.out)
		if found == nil {
			return fmt.Errorf("%v", r)
		}
		args = strings.Fields(found[1])
		return nil
	})
	return args
}

// checkSplit checks that both services keep their copies until the command joins them.
func (c *upgraded) checkSplit(join []string) {
	c.restartsWith("reader", "of the reader")
	c.restartsWith("split", "of the writer")
	c.mesh("node1", append(join, "--yes")...)
	c.reads("reader", "of the writer")
	c.reads("split", "of the writer")
	c.eventually("doctor no longer gives its advice", func() error {
		if r := c.meshctl("node1", "doctor"); strings.Contains(r.out, strings.Join(join, " ")) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// checkPrune checks that the volumes have an identity, also those that no task has used since the upgrade.
func (c *upgraded) checkPrune() {
	c.prune(c.lab().MeshdClient("node2"))
	c.showsOn("node2", "volume ls --quiet", "moved.")
	c.mesh("node1", "service", "scale", "--detach", "spared=1")
	c.reads("spared", "at rest too")

	c.mesh("node1", "service", "scale", "moved=0")
	c.eventually("a prune at the engine removes the volumes", func() error {
		c.prune(c.lab().EngineClient("node3"))
		if left := c.mustDocker("node3", "volume", "ls", "--quiet"); left != "series" {
			return fmt.Errorf("node3 has %q", left)
		}
		return nil
	})
	c.engine("node3", "volume", "create", "idle") // the same name is not enough
	for _, v := range []struct{ name, note string }{{"idle", "at rest"}, {"moved", "after the move"}} {
		c.mesh("node1", "service", "scale", "--detach", v.name+"=1")
		c.taskError(v.name, "is missing")
		c.taskError(v.name, "meshctl volume restore "+v.name)
		c.mesh("node1", "volume", "restore", "--yes", v.name)
		c.reads(v.name, v.note)
	}
}

// prune removes stopped containers and all unused volumes. Before API 1.42, that needs no filter.
func (c *upgraded) prune(api *client.Client, err error) {
	if err != nil {
		c.t.Fatal(err)
	}
	defer api.Close()
	_, containersErr := api.ContainerPrune(c.t.Context(), client.ContainerPruneOptions{})
	_, volumesErr := api.VolumePrune(c.t.Context(), client.VolumePruneOptions{All: !versions.LessThan(api.ClientVersion(), "1.42")})
	if err := errors.Join(containersErr, volumesErr); err != nil {
		c.t.Fatal(err)
	}
}
