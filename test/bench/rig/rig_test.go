package rig

import (
	"os/exec"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

func TestLauncherAddsTheFlagsOfEachNode(t *testing.T) {
	var r Rig
	defer r.Close(t.Context())
	launcher, err := r.writeLauncher(Options{Lab: lab.Options{Meshd: "/bin/echo"}, Flags: map[string]string{"node3": "--own"}})
	if err != nil {
		t.Fatal(err)
	}
	for arg, flags := range map[string]string{"/node1/": " --prefer-offline-images\n", "/node3/": " --own --prefer-offline-images\n"} {
		if out, err := exec.Command(launcher, arg).Output(); err != nil || string(out) != arg+flags {
			t.Errorf("got %q, %v; want %q", out, err, arg+flags)
		}
	}
}
