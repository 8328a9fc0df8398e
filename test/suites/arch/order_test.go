package arch

import (
	"strings"
	"testing"
)

// orders lists the folders of meshd and orchestrator from the bottom up. A folder may import only those before it. The longest entry that
// matches counts, and one with a slash at its end matches only what is below that folder.
var orders = map[string]string{
	"meshd": `access api/endpoint report routing plan access/ observe host doctor setup dataplane api/fault api/wire api/lookup api/member
		check problems api/ feature api/doctor api manager node membership selftest features`,
	"orchestrator": `protocol/capability tasklife/reasons volumes/database placeholder label label/cron protocol store
		tasklife limits placement control transport volumes label/publish migrate label/ journal logs images fence
		liveness absence leader volumes/schedule stats consensus deploy admission dispatcher agent`,
}

// rank returns the place of a package in an order, or -1.
func rank(top, folder string) int {
	entries, best := strings.Fields(orders[top]), -1
	for i, e := range entries {
		matches := within(folder, top+"/"+e) || strings.HasSuffix(e, "/") && strings.HasPrefix(folder, top+"/"+e)
		if matches && (best < 0 || len(e) > len(entries[best])) {
			best = i
		}
	}
	return best
}

func orderProblems(f file) (problems []string) {
	top, _, below := strings.Cut(f.folder, "/")
	if !below || orders[top] == "" || f.test || isTestHelper(f.folder) {
		return nil
	}
	own := rank(top, f.folder)
	if own < 0 {
		return []string{f.path + ": give its folder a place in the order"}
	}
	for _, imported := range f.imports {
		if folder := strings.TrimPrefix(imported, module+"/"); rank(top, folder) > own {
			problems = append(problems, f.path+" imports "+folder+", which is above it: move the shared part down")
		}
	}
	return problems
}

func TestFoldersKeepTheirOrder(t *testing.T) {
	for _, f := range goFiles(t) {
		for _, problem := range orderProblems(f) {
			t.Error(problem)
		}
	}
	for _, f := range []file{{folder: "meshd/problems/checks", imports: []string{module + "/meshd/api/spec"}}, {folder: "orchestrator/new"}} {
		if len(orderProblems(f)) != 1 {
			t.Errorf("the order allows %+v", f)
		}
	}
}
