package archive

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// newNode returns the node "n1" with the volume "data", and the streams of its manager.
func newNode(t *testing.T) (*disktest.Machine, *Streams) {
	m, s := disktest.New(t), &Streams{}
	Register(m.Node, disktest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.ServeHTTP(w, r.WithContext(bulk.WithCaller(r.Context(), "n1")))
	})), func(context.Context, disk.Volume, time.Duration, func(context.Context, string) error) (bool, error) {
		return false, nil // the disk is full
	})
	check(t, m.Engine.CreateVolume(t.Context(), "data", storage.VolumeSpec{}))
	return m, s
}

// hookedBuffer calls before at its first write.
type hookedBuffer struct {
	data   bytes.Buffer
	before func() error
}

func (h *hookedBuffer) Write(p []byte) (int, error) {
	if h.data.Len() == 0 {
		if err := h.before(); err != nil {
			return 0, err
		}
	}
	return h.data.Write(p)
}

func TestExportSaysWhatHappenedMeanwhile(t *testing.T) {
	m, s := newNode(t)
	dir := m.Engine.Dir("data")
	use := func(writes bool) error {
		m.Engine.SetUsers("data", storage.VolumeUser{Name: "db", Running: true, Writes: writes})
		return nil
	}
	for i, c := range []struct {
		meanwhile func() error
		want      Exported
		fails     bool
	}{
		{meanwhile: func() error { return use(false) }},
		{meanwhile: func() error { return os.Mkdir(dir+"/new", 0o700) }, want: Exported{Changed: true}},
		{meanwhile: func() error { return use(true) }, want: Exported{Writer: "db"}},
		{meanwhile: func() error { return os.Remove(dir + "/new") }, fails: true},
		{meanwhile: func() error { return io.ErrShortWrite }, fails: true},
		{meanwhile: func() error { return os.RemoveAll(dir) }, fails: true},
	} {
		out := &hookedBuffer{before: c.meanwhile}
		got, err := s.Export(t.Context(), m.Client, Source{"m", "n1", "data", "", time.Minute}, out)
		if read := extract(t.Context(), &out.data, 0, ignore); got != c.want || (err != nil) != c.fails || (read != nil) != c.fails {
			t.Errorf("case %d: got %+v, %v; reading the archive: %v", i, got, err, read)
		}
	}
}

func TestOneNodeReadsAnUploadOnce(t *testing.T) {
	m, s := newNode(t)
	check(t, os.Chmod(m.Engine.Dir("data"), 0o710))
	give := func() (int64, error) {
		return importOrder.Give(t.Context(), m.Client, "n1", request{"m", "op", "data", "", 0}, nil)
	}
	data := tarOf(tar.Header{Name: "a", Size: 5})
	defer s.Upload("n2", "op", bytes.NewReader(data), 0)()
	if _, err := give(); err == nil {
		t.Error("a node has read the upload for another")
	}
	defer s.Upload("n1", "op", bytes.NewReader(data), 0)()
	if size, err := give(); size != 5 || err != nil {
		t.Fatalf("got %d bytes, %v; want 5", size, err)
	}
	if root, err := os.Stat(filepath.Join(m.Engine.Root, "meshd-staging/op/data/data")); err != nil || root.Mode().Perm() != 0o710 {
		t.Errorf("the top folder has not kept its mode: %v, %v", root, err)
	}
	if _, err := give(); err == nil || errdefs.IsUnavailable(err) {
		t.Errorf("a second attempt got %v, want an error that ends the import", err)
	}
}
