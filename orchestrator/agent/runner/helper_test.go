package runner

import (
	"bufio"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/eventually"
)

// testHelper checks that nothing remains of a helper after it or its process has ended.
func (f *fixture) testHelper(t *testing.T) {
	spec := func(name string, args ...string) helper.Spec {
		return helper.Spec{
			Name: name, Program: filepath.Join(f.engine.dir, "task"), Args: args, TaskID: "task1",
			Network: protocol.AttachedTo{ID: "none", Name: "none"}, Port: 8080, Published: 20001,
		}
	}
	left := func() string {
		labelled := client.Filters{}.Add("label", helper.Label)
		containers, err := f.engine.api.ContainerList(f.ctx, client.ContainerListOptions{All: true, Filters: labelled})
		images, ierr := f.engine.api.ImageList(f.ctx, client.ImageListOptions{Filters: labelled})
		if err != nil || ierr != nil {
			t.Fatal(err, ierr)
		}
		return fmt.Sprintf("%d containers, %d images", len(containers.Items), len(images.Items))
	}
	h, err := f.Helpers.Start(f.ctx, spec(helper.DoctorPrefix+"1", "echo"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fprintln(h, "hello"); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(h).ReadString('\n'); line != "hello\n" {
		t.Errorf("it answers %q, %v", line, err)
	}
	if err := f.Helpers.RemoveStale(f.ctx, ""); err != nil || left() != "1 containers, 1 images" {
		t.Errorf("RemoveStale removed the helper of its own process: %s, %v", left(), err)
	}
	if err := h.Close(); err != nil || left() != "0 containers, 0 images" {
		t.Errorf("closed: %s, %v", left(), err)
	}

	// If the process is killed, the streams are closed as well, and the next process removes the rest.
	if h, err = f.Helpers.Start(f.ctx, spec(helper.DoctorPrefix+"2", "echo")); err != nil {
		t.Fatal(err)
	}
	h.Disconnect()
	eventually.True(t, "the container ends and is gone", func() bool { return left() == "0 containers, 1 images" })
	f.Helpers = &helper.Launcher{Engine: f.Engine, Networks: f.Manager}
	f.keeper.Launcher = f.Helpers
	if err := f.Helpers.RemoveStale(f.ctx, helper.DoctorPrefix); err != nil || left() != "0 containers, 0 images" {
		t.Errorf("left by another process: %s, %v", left(), err)
	}

	missing := spec(helper.DoctorPrefix + "3")
	missing.Program = "/nonexistent"
	if _, err := f.Helpers.Start(f.ctx, missing); err == nil || !strings.Contains(err.Error(), "/nonexistent") || left() != "0 containers, 0 images" {
		t.Errorf("without a program: %v, %s", err, left())
	}
}

func (f *fixture) testReleaseVolume(t *testing.T) {
	f.keeper.Command = []string{filepath.Join(f.engine.dir, "task"), "echo"}
	defer f.keeper.Release("sleeper")
	names := []string{"leaves", "stays"}
	for _, name := range names {
		if _, err := f.engine.api.VolumeCreate(f.ctx, client.VolumeCreateOptions{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	f.keeper.Keep("sleeper", helper.Needs{Volumes: names})
	if err := f.RemoveVolume(f.ctx, "leaves"); err != nil {
		t.Fatal(err)
	}
	if _, err := f.engine.api.VolumeRemove(f.ctx, "stays", client.VolumeRemoveOptions{}); !errdefs.IsConflict(err) {
		t.Fatalf("the task's other volume is not protected: %v", err)
	}
	go f.keeper.Release("sleeper")
	if err := f.RemoveVolume(f.ctx, "stays"); err != nil {
		t.Errorf("while its task is released: %v", err)
	}
}
