package server

import (
	"crypto/sha256"
	"encoding/binary"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// The migration removes the object of a file and creates another. Nodes must not remove the file.
func TestMigratedFilesAreNotRemoved(t *testing.T) {
	s, p := storetest.New()
	sum := sha256.Sum256([]byte("file:key"))
	old := &store.Spec{Number: binary.BigEndian.Uint64(sum[:]), RegistryAuth: "file:key:dmFsdWU="}
	storetest.Create(t, s, p, &store.Cluster{Level: store.Capability}, old)
	w := s.Watch(nil)
	defer w.Close()
	convert := func(tx *store.Tx) error { return tx.Convert(tx.Spec("", old.Number)) }
	if err := store.Transact(t.Context(), s, p, convert); err != nil || len(w.C) != 1 {
		t.Fatalf("%d commits, want 1: %v", len(w.C), err)
	}
	if u, err := updateOf(*<-w.C); err != nil || len(u.Removed) != 0 || len(u.Files) != 1 || string(u.Files[0].Value) != "value" {
		t.Errorf("got %+v, %v; want only the file", u, err)
	}
}
