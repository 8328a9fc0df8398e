package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/rig"
	"github.com/meshd/meshd/test/support/need"
)

func TestMain(m *testing.M) {
	if code, ran := lab.Reexec(); ran {
		os.Exit(code)
	}
	os.Exit(m.Run())
}

// lateServer is the sample program with a server that starts only when the first client has failed.
const lateServer = `#!/bin/sh
if [ "$1" = bench-serve ]; then
	until [ -e "$0.refused" ]; do sleep 0.01; done
	exec %[1]q "$@"
fi
%[1]q "$@" || { touch "$0.refused"; exit 1; }
`

func TestMeasurementWaitsForItsServer(t *testing.T) {
	need.Lab(t)
	need.Full(t)
	t.Chdir("../..")
	sample, err := filepath.Abs("bin/sample")
	late := filepath.Join(t.TempDir(), "sample")
	if err := errors.Join(err, os.WriteFile(late, fmt.Appendf(nil, lateServer, sample), 0o700)); err != nil {
		t.Fatal(err)
	}
	labs := rig.Rig{Image: "build/sample.tar"}
	defer func() {
		if err := labs.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	o := options{sample: late, rig: &labs, cluster: clusterFor("", benchmark{nodes: 1, managers: 1}, false)}
	b, err := o.meshdLab(t.Context(), "benchwait", "bin/meshd")
	if err != nil {
		t.Fatal(err)
	}
	b.duration = relaxed
	w, stream := way{node: lab.Client, target: at(b.address["node1"], netPort)}, netModes()[0]
	stop := b.serveOn("node1", b.address["node1"])
	_, err = b.once(w, stream)
	if err := errors.Join(err, stop()); err != nil {
		t.Fatal(err)
	}
	if _, err := b.once(w, stream); err == nil {
		t.Error("a measurement has succeeded after the end of its server")
	}
}
