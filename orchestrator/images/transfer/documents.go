package transfer

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/durable"
)

// documentsGrace protects the documents of an image whose import is still running.
const documentsGrace = 24 * time.Hour

func (s *Store) documentsDir() string { return filepath.Join(s.cfg.Dir, "manifests") }

// saveDocuments keeps the index and the manifest of an image, if the engine does not. Without them, this node could not prove to the next
// one that the image belongs to its digest.
func (s *Store) saveDocuments(ctx context.Context, p pin, img *image) error {
	if err := os.MkdirAll(s.documentsDir(), 0o700); err != nil {
		return err
	}
	s.pruneDocuments(ctx)
	return durable.WriteFile(filepath.Join(s.documentsDir(), p.tag()), encode(img.documents))
}

// savedDocuments returns what saveDocuments has kept, or nil.
func (s *Store) savedDocuments(p pin) (documents [][]byte) {
	data, err := os.ReadFile(filepath.Join(s.documentsDir(), p.tag()))
	if err != nil || json.Unmarshal(data, &documents) != nil {
		return nil
	}
	return documents
}

// pruneDocuments removes the documents of images that are gone. After an error, the next import tries again.
func (s *Store) pruneDocuments(ctx context.Context) {
	list, err := s.cfg.Engine().ImageList(ctx, client.ImageListOptions{})
	if err != nil {
		return
	}
	tags := map[string]bool{}
	for _, img := range list.Items {
		for _, name := range img.RepoTags {
			tags[name[strings.LastIndex(name, ":")+1:]] = true
		}
	}
	entries, _ := os.ReadDir(s.documentsDir())
	for _, e := range entries {
		if info, err := e.Info(); err == nil && !tags[e.Name()] && time.Since(info.ModTime()) > documentsGrace {
			os.Remove(filepath.Join(s.documentsDir(), e.Name()))
		}
	}
}
