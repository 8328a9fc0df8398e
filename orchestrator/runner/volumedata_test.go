package runner

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
)

// When a task stops for a move, the oldest one of its slot leaves the history.
func TestRemovalDoesNotUseAVolume(t *testing.T) {
	for state, want := range map[container.ContainerState]bool{container.StateRemoving: false, container.StatePaused: true, container.StateRestarting: true} {
		c := container.Summary{State: state, Mounts: []container.MountPoint{{Type: mount.TypeVolume, Name: "data"}}}
		if u, uses := userOf(c, "data", ""); !uses || u.Running != want {
			t.Errorf("%s: got %+v, want Running to be %v", state, u, want)
		}
	}
}
