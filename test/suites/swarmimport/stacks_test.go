package swarmimport

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/moby/client"
)

// furnish creates in the old swarm what the stacks expect: labels of nodes, a network and secrets.
func (b *bed) furnish() {
	b.t.Helper()
	for node, labels := range map[string][]string{"node1": {"zone=a", "disk=fast", "storage=true", "data=here"}, "node2": {"zone=b"}} {
		args := []string{"node", "update"}
		for _, l := range labels {
			args = append(args, "--label-add", l)
		}
		b.docker(b.old, append(args, node)...)
	}
	b.docker(b.old, "network", "create", "--driver", "overlay", "--attachable", "--label", "owner=it", "company")
	for _, name := range []string{"blog_password", "signing_key", "accounts_database_url_v2", "voting-password"} {
		b.secrets[name] = rand.Text()
		file := filepath.Join(b.t.TempDir(), "secret")
		if err := os.WriteFile(file, []byte(b.secrets[name]), 0o600); err != nil {
			b.t.Fatal(err)
		}
		b.docker(b.old, "secret", "create", "--label", "rotate=yearly", name, file)
	}
}

// stack is a stack file with the name of its stack.
type stack struct{ name, file string }

// stacks returns the stacks of testdata. Each has the name of its file.
func (b *bed) stacks() []stack {
	b.t.Helper()
	files, err := filepath.Glob("testdata/*.yaml")
	if err != nil || len(files) == 0 {
		b.t.Fatalf("no stack files: %v", err)
	}
	var out []stack
	for _, f := range files {
		out = append(out, stack{strings.TrimSuffix(filepath.Base(f), ".yaml"), f})
	}
	return out
}

// deploy deploys stacks to the old swarm.
func (b *bed) deploy(stacks ...stack) {
	b.t.Helper()
	for _, s := range stacks {
		b.docker(b.old, "stack", "deploy", "--resolve-image", "never", "-c", s.file, s.name)
	}
}

// settled returns an error unless all tasks of a stack run as desired, and all jobs have completed. With an empty name, it checks all stacks.
func (b *bed) settled(api *client.Client, stack string) error {
	services, err := api.ServiceList(b.t.Context(), client.ServiceListOptions{Status: true})
	if err != nil {
		return err
	}
	for _, s := range services.Items {
		if !strings.HasPrefix(s.Spec.Name, stack) {
			continue
		}
		status, mode := s.ServiceStatus, s.Spec.Mode
		if status == nil {
			return fmt.Errorf("%s has no status", s.Spec.Name)
		}
		ok := status.RunningTasks == status.DesiredTasks
		switch {
		case mode.ReplicatedJob != nil:
			ok = status.CompletedTasks == *mode.ReplicatedJob.TotalCompletions
		case mode.GlobalJob != nil:
			ok = status.CompletedTasks > 0 && status.RunningTasks == 0
		case mode.Global != nil:
			ok = ok && status.RunningTasks > 0
		}
		if !ok {
			return fmt.Errorf("%s: %+v", s.Spec.Name, *status)
		}
	}
	return nil
}
