package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/meshd/meshd/test/support/stored"
)

// inUpgrade is what an upgrade may change. A migration that moves a field on purpose adds it to Lost, and tests the new form in
// test/suites/compat.
var inUpgrade = stored.Allowed{
	Changed: regexp.MustCompile(`\.(Version\.Index|UpdatedAt|Reachability)$|^cluster\.Level$|^volume\.Written(Before)?$|` +
		`^node\.Description\.Engine\.Labels\.mesh\.`),
	// A problem ends with its cause, such as the held level. Nodes list their features among the plugins.
	Lost: regexp.MustCompile(`^node\.ManagerStatus\.Leader$|^cluster\.Spec\.Labels\.mesh\.hold-level$|^problem\.|` +
		`^node\.Description\.Engine\.Plugins\.`),
}

// storedObjects reads all objects from a backup.
func (c *upgraded) storedObjects() []stored.Object {
	path := filepath.Join(c.t.TempDir(), "swarm.backup")
	c.mesh("node1", "swarm", "backup", "--unencrypted", path)
	file, err := os.ReadFile(path)
	if err != nil {
		c.t.Fatal(err)
	}
	return stored.InBackup(c.t, file)
}

// checkStored checks that the store still has all values of all objects, except for those of a service that the test has changed.
func (c *upgraded) checkStored(before []stored.Object, changed string) {
	before = slices.DeleteFunc(before, func(o stored.Object) bool { return o["service.ID"] == changed })
	inUpgrade.Check(c.t, before, c.storedObjects())
}
