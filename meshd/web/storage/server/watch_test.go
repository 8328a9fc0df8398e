package server

import (
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// The migration removes the object of a file and creates another. Nodes must not remove the file.
func TestMigratedFilesAreNotRemoved(t *testing.T) {
	s, p := storetest.New()
	storetest.Do(t, s, p, func(tx *store.Tx) { _ = tx.PutFile("key", []byte("value")) })
	storetest.Create(t, s, p, &store.Cluster{Level: store.LevelKinds})
	w := s.Watch(nil)
	defer w.Close()
	if err := store.Transact(t.Context(), s, p, (*store.Tx).Migrate); err != nil || len(w.C) != 1 {
		t.Fatalf("%d commits, want 1: %v", len(w.C), err)
	}
	if u, err := updateOf(*<-w.C); err != nil || len(u.Removed) != 0 || len(u.Files) != 1 || string(u.Files[0].Value) != "value" {
		t.Errorf("got %+v, %v; want only the file", u, err)
	}
}
