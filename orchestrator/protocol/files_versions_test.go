package protocol

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestVersionsOfLargeFileInOneMessage(t *testing.T) {
	versions := []string{strings.Repeat("a", largeFile), strings.Repeat("b", largeFile), "small"}
	tasks, files := &Tasks{}, Files{}
	for _, data := range versions {
		tasks.Set = append(tasks.Set, Assignment{Configs: []swarm.Config{{ID: "c", Spec: swarm.ConfigSpec{Data: []byte(data)}}}})
	}
	for _, part := range CutFiles(tasks) {
		files.Receive(Message{File: &part})
	}
	files.Receive(Message{Tasks: tasks})
	for i, want := range versions {
		if got := string(tasks.Set[i].Configs[0].Spec.Data); got != want {
			t.Errorf("task %d got %.5q, want %.5q", i, got, want)
		}
	}
}
