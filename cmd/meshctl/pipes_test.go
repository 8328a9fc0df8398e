package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/cli/opts"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// pipeWith returns a named pipe that provides the text once, to one reader.
func pipeWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "pipe")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = os.WriteFile(path, []byte(text), 0o600) // a reader with a limit closes it early
	}()
	t.Cleanup(func() {
		if f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil { // unblocks the writer if the pipe was never read
			defer f.Close()
		}
		<-done
	})
	return path
}

// Pipes can be used like files, and are read up to a limit.
func TestPipesAsFiles(t *testing.T) {
	endless := strings.Repeat("A=1\n", maxFile/4+1)
	const stack = "services: {web: {image: web}}\n"

	_, r := stackOf(t, write(t, stack+"secrets: {s: {file: "+pipeWith(t, "sesame")+"}}"))
	file := mapAt(r.config, "secrets", "s")["file"].(string)
	if text, err := os.ReadFile(file); string(text) != "sesame" || err != nil {
		t.Errorf("the secret is %q, %v", text, err)
	}
	for _, key := range []string{"", "    cpus: 0.5\n"} { // with both loaders
		all, _, err := deployedObjects(t, false, write(t, "services:\n  web:\n    image: web\n    env_file: "+pipeWith(t, "A=1\n")+"\n"+key))
		if spec := string(all["services"]["shop_web"]); err != nil || !strings.Contains(spec, `"Env":["A=1"]`) {
			t.Errorf("%v: the service is %s", err, spec)
		}
	}
	s := composeSource{names: []string{write(t, stack+"configs: {c: {file: "+pipeWith(t, endless)+"}}")}}
	if err := s.read(strings.NewReader("")); err != nil {
		t.Fatal(err)
	}
	if _, err := s.load(t.Context()); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless config: %v", err)
	}
	if err := loadFile(t, write(t, "services: {web: {image: web, env_file: "+pipeWith(t, endless)+"}}")); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless env file: %v", err)
	}

	for _, c := range []struct{ file, want, refusal string }{
		{pipeWith(t, "A=1\n"), "A=1", ""},
		{write(t, "A=2\n"), "A=2", ""},
		{write(t, "\xff\xfeA\x00=\x00\xe9\x00"), "A=é", ""},
		{write(t, "#\rA=3\r"), "A=3", ""},
		{write(t, "A=caf\xe9\n"), "", "compose.yaml:1: the byte 0xe9"},
		{pipeWith(t, endless), "", "larger than"},
		{"/dev/zero", "", "endless device"},
		{"/dev/ptmx", "", "is a device"}, // opening a device can have an effect
	} {
		files := opts.NewListOpts(nil)
		cmd := &cobra.Command{}
		cmd.Flags().Var(&files, "env-file", "")
		if err := cmd.Flags().Set("env-file", c.file); err != nil {
			t.Fatal(err)
		}
		var cli terminalCLI
		err := cli.limitFiles(cmd)
		if c.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: %v", c.file, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := opts.ReadKVEnvStrings(files.GetSlice(), nil)
		if err != nil || len(got) != 1 || got[0] != c.want {
			t.Errorf("%s: variables %q, %v", c.file, got, err)
		}
	}
}

// The flags in fileFlags exist, and their values are lists of files.
func TestFileFlagsExist(t *testing.T) {
	found := map[string]bool{}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, name := range fileFlags {
			if f := cmd.Flags().Lookup(name); f != nil {
				_, ok := f.Value.(interface{ GetSlice() []string })
				if found[name] = true; !ok {
					t.Errorf("%s --%s is a %T", cmd.CommandPath(), name, f.Value)
				}
			}
		}
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	root, _ := newRoot(newTestCLI(t))
	visit(root)
	if len(found) != len(fileFlags) {
		t.Errorf("flags %v", found)
	}
}
