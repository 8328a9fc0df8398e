package runner

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// An early task is rejected if it could not start, and starts otherwise.
func (f *fixture) testEarlyChecks(t *testing.T) {
	for i, tc := range []struct {
		spec swarm.ContainerSpec
		want string
	}{
		{spec: swarm.ContainerSpec{Command: []string{"task"}, Env: []string{"PATH=/none:/"}, User: "7:7"}},
		{spec: swarm.ContainerSpec{Command: []string{"../task"}, Dir: "/new", User: "app"}},
		{spec: swarm.ContainerSpec{Command: []string{"task"}}, want: `exec: "task": executable file not found`},
		{spec: swarm.ContainerSpec{Command: []string{"/tsak"}}, want: `exec: "/tsak": executable file not found`},
		{spec: swarm.ContainerSpec{User: "ap"}, want: "unable to find user ap"},
		{spec: swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/none", Target: "/data"}}}, want: "does not exist"},
	} {
		task := testTask(fmt.Sprint("early", i))
		tc.spec.Image, tc.spec.Args = testImage, []string{"serve"}
		task.Early, task.Task.Spec.ContainerSpec = true, &tc.spec
		id, err := f.Prepare(f.ctx, task)
		if err == nil && tc.want == "" {
			_, err = f.Start(f.ctx, id)
		}
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("case %d: error %v, want %q", i, err, tc.want)
		}
		if id != "" {
			_ = f.Remove(f.ctx, id)
		}
	}
}
