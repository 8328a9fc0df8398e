package target

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

func TestShrunkBackupsPushOutNothing(t *testing.T) {
	t.Parallel()
	r, ctx := inFolder(t), t.Context()
	target, _ := r.current()
	two, _ := schedule.Parse("2")
	// step adds a moment as an earlier version would, and checks which are left. Only one of the two volumes changes its size.
	moment := 0
	step := func(size int64, want string) {
		t.Helper()
		moment++
		sizes := map[string]int64{repo: size, "log": 100}
		for path, size := range sizes {
			b := backupOf(hash([]byte(rand.Text())), "")
			b.Repository, b.Size, b.Group, b.Time = path, size, repo+" log", time.Unix(int64(moment), 0)
			entries, err := r.entries(ctx, target, path)
			must(t, err)
			must(t, target.addEntry(ctx, entries, b))
		}
		must(t, r.Refresh(ctx))
		for path := range sizes {
			must(t, r.Expire(ctx, path, two))
			list, err := r.List(ctx, path)
			got := ""
			for _, b := range list {
				got += fmt.Sprint(b.Time.Unix())
			}
			if got != want {
				t.Fatalf("%s has the moments %s (%v), want %s", path, got, err, want)
			}
		}
	}
	step(100, "1")
	step(100, "12")
	step(1, "123")
	step(2, "1234")
	if newRig(t, r.target).summary(repo).Newest.Loss.From != 100 {
		t.Error("a new cluster does not see the loss")
	}
	step(100, "245")
	step(0, "2456")
	must(t, r.update(ctx, target, repo, func(r *store.Repository) { r.Accepted = r.Newest.ID }))
	step(0, "67")
}
