package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/labname"
)

var fullDisk = flag.Bool("e2e.full-disk", false, "run TestFullDisk, which needs mkfs.ext4 and a loop device")

// TestFullDisk lets a log fill the disk of the only manager twice. The advice makes room, and so does the removal of the service.
func TestFullDisk(t *testing.T) {
	if !*fullDisk {
		t.Skip("make test-long STEP=disks runs this test, and so does -e2e.full-disk")
	}
	requireMachine(t)
	files := t.TempDir()
	c := up(t, labname.Of("e2efull"), "--nodes", "1")
	disk := filepath.Join("/var/lib/meshd-lab", c.name, "node1")
	c.must("meshctl", "lab", "kill", "--name", c.name, "node1")
	c.must("sh", "-ec", "truncate -s 400M $0; mkfs.ext4 -q -m 0 -d $1 $0; mount -o loop $0 $1", files+"/disk", disk)
	t.Cleanup(func() {
		c.run(t, "kill", "meshctl", "lab", "kill", "--name", c.name, "node1")
		c.must("umount", "-l", disk)
	})
	c.must("meshctl", "lab", "start", "--name", c.name, "node1")
	c.loadSample()
	c.eventually("the manager is back", func() error { return readyNodes(c, "node1", 1) })
	c.typed("meshctl swarm update --log-limit off")
	c.create("chat", image)
	inspect := func(format string) string {
		c.running("node1", "chat", 1)
		tk := c.tasks("node1", "chat")[0]
		return c.mustDocker("node1", "inspect", "--format", format, tk.Name+"."+tk.ID)
	}
	fill := func() {
		log, err := os.OpenFile(inspect("{{.LogPath}}"), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		line := `{"log":"` + strings.Repeat("x", 4000) + `\n","stream":"stdout","time":"2026-01-01T00:00:00Z"}` + "\n"
		for range 3 { // ext4 finds some more room after a sync
			for err = nil; err == nil; {
				_, err = log.WriteString(line)
			}
			_ = log.Sync()
		}
	}
	hasRoom := func() error {
		var fs unix.Statfs_t
		if err := unix.Statfs(disk, &fs); err != nil || fs.Bavail > fs.Blocks/2 {
			return err
		}
		return fmt.Errorf("%d of %d blocks are free", fs.Bavail, fs.Blocks)
	}

	fill()
	for _, command := range c.advised("in the log of container chat.1.") {
		c.typed(command)
	}
	c.eventually("the advice has made room", hasRoom)
	if got := inspect("{{.HostConfig.LogConfig}}"); !strings.Contains(got, "max-file:5 max-size:100000000") {
		t.Errorf("the new task logs to %s, want the limit", got)
	}

	fill()
	c.mustDocker("node1", "config", "create", "large", temporary(t, strings.Repeat("x", 900_000)))
	c.mustDocker("node1", "service", "rm", "chat")
	c.eventually("the removal has made room", hasRoom)
}

// advised waits for a problem with a text in its cause, and returns the commands of its advice.
func (c *cluster) advised(cause string) (commands []string) {
	c.t.Helper()
	c.eventually("a problem says: "+cause, func() error {
		list := c.openProblems()
		for _, p := range list {
			if parts := strings.Split(p.Advice, "`"); strings.Contains(p.Cause, cause) {
				for i := 1; i < len(parts); i += 2 {
					commands = append(commands, parts[i])
				}
				return nil
			}
		}
		return fmt.Errorf("the list has %+v", list)
	})
	return commands
}
