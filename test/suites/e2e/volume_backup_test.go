package e2e

import (
	"fmt"
	"strings"
)

// testVolumeBackup counts the starts of a task in its volume. After a restore, those since the backup must be gone.
func testVolumeBackup(c *cluster) {
	meshctl := func(args ...string) string {
		c.t.Helper()
		r := c.meshctl("node1", args...)
		if r.code != 0 {
			c.t.Fatalf("meshctl %v: %s", args, r)
		}
		return r.out
	}
	has := func(want string, args ...string) {
		c.t.Helper()
		c.eventually(fmt.Sprint(args, " prints ", want), func() error {
			if got := meshctl(args...); !strings.Contains(got, want) {
				return fmt.Errorf("it prints %q", got)
			}
			return nil
		})
	}
	copies := []string{"volume", "ls", "--all-nodes", "--format", `{{printf "%.9s" .Name}} {{.Node}} {{.Size}}`}
	c.refused(c.meshctl("node1", "volume", "restore", "saved"), "no backup target")
	meshctl("volume", "target", "set", c.t.TempDir())
	c.createWriter("saved", "source=saved", "--stop-signal", "SIGKILL", "--constraint", "node.hostname==node2", "--label", "mesh.backup=@every 24h", "--label", "mesh.backup.mode=stop")
	has("backup done", "volume", "operations", "--format", "{{.Action}} {{.Phase}}")
	has("6B", "volume", "backups", "--format", "{{.Size}}", "saved")
	has("saved node2 12B", copies...)
	c.typed(c.advised("only the cluster has the password")...)
	c.eventually("the password is no problem", func() error {
		if got := fmt.Sprint(c.openProblems()); strings.Contains(got, "password_unsaved") {
			return fmt.Errorf("the list has %s", got)
		}
		return nil
	})

	c.refused(c.meshctl("node1", "volume", "restore", "saved"), "--yes")
	meshctl("volume", "restore", "--yes", "saved")
	has("saved node2 12B\nsaved.old node2 12B", copies...)
	meshctl("service", "rm", "saved")
	meshctl("volume", "target", "rm", "--force")
}
