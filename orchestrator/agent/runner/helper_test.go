package runner

import (
	"bufio"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/eventually"
)

// testHelper checks that nothing remains of a helper after it or its process has ended.
func (f *fixture) testHelper(t *testing.T) {
	spec := func(name string, args ...string) HelperSpec {
		return HelperSpec{
			Name: name, Program: filepath.Join(f.engine.dir, "task"), Args: args, TaskID: "task1",
			Network: protocol.AttachedTo{ID: "none", Name: "none"}, Port: 8080, Published: 20001,
		}
	}
	left := func() string {
		labelled := client.Filters{}.Add("label", labelHelper)
		containers, err := f.engine.api.ContainerList(f.ctx, client.ContainerListOptions{All: true, Filters: labelled})
		images, ierr := f.engine.api.ImageList(f.ctx, client.ImageListOptions{Filters: labelled})
		if err != nil || ierr != nil {
			t.Fatal(err, ierr)
		}
		return fmt.Sprintf("%d containers, %d images", len(containers.Items), len(images.Items))
	}
	h, err := f.StartHelper(f.ctx, spec(HelperPrefix+"1", "echo"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fprintln(h, "hello"); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(h).ReadString('\n'); line != "hello\n" {
		t.Errorf("it answers %q, %v", line, err)
	}
	if err := f.RemoveHelpers(f.ctx); err != nil || left() != "1 containers, 1 images" {
		t.Errorf("RemoveHelpers removed the helper of its own process: %s, %v", left(), err)
	}
	if err := h.Close(); err != nil || left() != "0 containers, 0 images" {
		t.Errorf("closed: %s, %v", left(), err)
	}

	// If the process is killed, the streams are closed as well, and the next process removes the rest.
	if h, err = f.StartHelper(f.ctx, spec(HelperPrefix+"2", "echo")); err != nil {
		t.Fatal(err)
	}
	h.Disconnect()
	eventually.True(t, "the container ends and is gone", func() bool { return left() == "0 containers, 1 images" })
	f.setHelper(HelperPrefix+"2", false)
	if err := f.RemoveHelpers(f.ctx); err != nil || left() != "0 containers, 0 images" {
		t.Errorf("left by another process: %s, %v", left(), err)
	}

	missing := spec(HelperPrefix + "3")
	missing.Program = "/nonexistent"
	if _, err := f.StartHelper(f.ctx, missing); err == nil || !strings.Contains(err.Error(), "/nonexistent") || left() != "0 containers, 0 images" {
		t.Errorf("without a program: %v, %s", err, left())
	}
}

// Third-party images may have the helper label. These images and their containers must not be removed.
func TestForeignHelper(t *testing.T) {
	r := &Runner{helpers: map[string]bool{HelperPrefix + "own": true}}
	for _, c := range []struct {
		label, name string
		want        bool
	}{
		{HelperPrefix + "1", "/" + HelperPrefix + "1", true},
		{HelperPrefix + "1", HelperPrefix + "1:latest", true},
		{HelperPrefix + "own", "/" + HelperPrefix + "own", false},
		{HelperPrefix + "1", "/web.1.x", false},
		{HelperPrefix + "1", "registry.example/redis:latest", false},
		{"redis", "/redis", false},
		{"redis", "redis:latest", false},
	} {
		if got := r.isForeignHelper(map[string]string{labelHelper: c.label}, []string{c.name}); got != c.want {
			t.Errorf("%s with the label %s: %v", c.name, c.label, got)
		}
	}
}
