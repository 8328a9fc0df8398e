package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// testArchives sends files to a worker's volume and back.
func testArchives(c *cluster) {
	dir, file := c.t.TempDir(), filepath.Join(c.t.TempDir(), "files.tar")
	volume := func(args ...string) result { return c.meshctl("node1", append([]string{"volume"}, args...)...) }
	c.must("sh", "-ec", `cd "$0"; seq 100000 >numbers; chown 70:70 numbers; ln -s numbers link; tar --posix -czf "$1" .`, dir, file)
	if r := volume("import", "files", file, "--node", "node2"); r.code != 0 {
		c.t.Fatal(r)
	}
	c.refused(volume("import", "files", file), "--yes")
	os.Truncate(file, 100_000)
	c.refused(volume("import", "files", file, "--yes"), "the archive is incomplete")
	if r := volume("export", "files", "--output", file); r.code != 0 {
		c.t.Fatal(r)
	}
	c.must("tar", "-C", dir, "--compare", "-f", file, "./numbers", "./link")
	c.eventually("the volume is removed", func() error {
		c.docker("node2", "volume", "rm", "files")
		if r := volume("ls", "--all-nodes", "--quiet"); strings.Contains(r.out, "files") {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
}
