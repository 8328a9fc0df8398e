package compat

import (
	"slices"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

// levelTwo has the raft log and a backup of meshd d37aca29, the last release of level 2, as the only manager of a lab with two nodes.
// The volumes of the services shop and blog were backed up, and that of shop was then moved to node2. Never regenerate them.
const levelTwo, levelTwoNode = "testdata/d37aca29/", "bb26krw0d6fg78od8xe245qor"

// levelThree has the same of meshd f13c2b28, the last release of level 3, as the only node of a lab. The stack shop has a volume with a
// backup, a sleeping service, a silenced problem, grants, a user and a trust. There is a channel and a floating address.
// Never regenerate them.
const levelThree, levelThreeNode = "testdata/f13c2b28/", "05tsarel73itaspalzoo2f3e2"

// checkVolumes checks that the volumes still have their owners and their backups.
func checkVolumes(t *testing.T, s *store.Store, level store.Level) {
	t.Helper()
	s.View(func(v *store.View) {
		if v.Level() != level || len(v.Repositories()) != 2 {
			t.Errorf("level %d and %d repositories, want %d and 2", v.Level(), len(v.Repositories()), level)
		}
		for _, r := range v.Repositories() {
			if !slices.ContainsFunc(v.VolumesNamed(r.Volume), func(c *store.Volume) bool {
				return c.Hostname == "node2" && !c.Stale && slices.Contains(c.Services, r.Service) && c.Lineage() == r.Newest.Lineage
			}) {
				t.Errorf("service %s has no volume on node2 with the lineage of its backup, %s", r.Service, r.Newest.Lineage)
			}
		}
	})
}

func TestStateOfLevelTwo(t *testing.T) {
	testFixture(t, levelTwo, levelTwoNode, 2, checkVolumes)
}

func TestStateOfLevelThree(t *testing.T) {
	testFixture(t, levelThree, levelThreeNode, 3, func(t *testing.T, s *store.Store, level store.Level) {
		s.View(func(v *store.View) {
			if v.Level() != level || v.TrustByName("github-shop") == nil || v.Stack("shop") == nil || len(v.Repositories()) != 1 {
				t.Errorf("level %d, want %d with the trust, the grants and the backup of shop", v.Level(), level)
			}
		})
	})
}
