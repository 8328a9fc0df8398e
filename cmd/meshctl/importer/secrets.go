package importer

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// The Docker API never returns secret values; only tasks receive them. The importer therefore runs its own executable as a
// short-lived service of the Docker swarm on this machine. In that container, HandOver encrypts the secrets to a key that only the
// importer holds. It writes them to the standard output of a "docker exec", which is not logged.

// secretsPerService keeps a task's assignment below gRPC's message limit of 4 MiB. A secret can be up to 500 KiB.
const secretsPerService = 7

// secretsDir is where tasks find their secrets.
const secretsDir = "/run/secrets"

// HandOverCommand is the hidden command that runs HandOver. Without a key it waits until it is stopped.
const HandOverCommand = "hand-over-secrets"

// program is the path of this executable in the service's image.
const program = "/meshctl"

// HandOver writes the secrets of the container that it runs in to w, encrypted for a public key.
func HandOver(w io.Writer, key string) error {
	to, err := age.ParseHybridRecipient(key)
	if err != nil {
		return err
	}
	files, err := os.ReadDir(secretsDir)
	if err != nil {
		return err
	}
	values := map[string][]byte{}
	for _, f := range files {
		if values[f.Name()], err = os.ReadFile(filepath.Join(secretsDir, f.Name())); err != nil {
			return err
		}
	}
	sealed, err := age.Encrypt(w, to)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(sealed).Encode(values), sealed.Close())
}

// readSecrets returns the values of secrets of the Docker swarm by their IDs.
func (m Mover) readSecrets(ctx context.Context, secrets []swarm.Secret) (values map[string][]byte, err error) {
	name := "meshctl-import-" + strings.ToLower(rand.Text()[:8])
	if err := m.importProgram(ctx, name); err != nil {
		return nil, fmt.Errorf("create an image with this program: %w", err)
	}
	defer func() {
		_, removeErr := m.From.ImageRemove(context.WithoutCancel(ctx), name, client.ImageRemoveOptions{Force: true})
		err = errors.Join(err, removeErr)
	}()
	values = map[string][]byte{}
	for some := range slices.Chunk(secrets, secretsPerService) {
		if err := m.readBatch(ctx, name, some, values); err != nil {
			return nil, err
		}
	}
	for _, s := range secrets {
		if _, has := values[s.ID]; !has {
			return nil, fmt.Errorf("secret %s did not reach the service that reads it", s.Spec.Name)
		}
	}
	return values, nil
}

// importProgram creates an image that contains only this executable.
func (m Mover) importProgram(ctx context.Context, name string) error {
	path, err := os.Executable()
	if err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var root bytes.Buffer
	w := tar.NewWriter(&root)
	err = w.WriteHeader(&tar.Header{Name: strings.TrimPrefix(program, "/"), Mode: 0o755, Size: int64(len(content)), Typeflag: tar.TypeReg})
	if err == nil {
		_, err = w.Write(content)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	out, err := m.From.ImageImport(ctx, client.ImageImportSource{Source: &root, SourceName: "-"}, name, client.ImageImportOptions{})
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, out)
	return errors.Join(err, out.Close())
}

// libraries returns bind mounts for the host's shared libraries, or nil if this executable is statically linked.
func libraries() []mount.Mount {
	path, err := os.Executable()
	if err != nil {
		return nil
	}
	f, err := elf.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close() //nolint:errcheck // only read
	if needed, err := f.ImportedLibraries(); err != nil || len(needed) == 0 {
		return nil
	}
	var out []mount.Mount
	for _, dir := range []string{"/lib", "/lib64", "/usr/lib"} {
		if _, err := os.Stat(dir); err == nil {
			out = append(out, mount.Mount{Type: mount.TypeBind, Source: dir, Target: dir, ReadOnly: true})
		}
	}
	return out
}

// readBatch reads a batch of secrets through one temporary service, and adds them to values.
func (m Mover) readBatch(ctx context.Context, name string, secrets []swarm.Secret, values map[string][]byte) (err error) {
	info, err := m.From.Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	created, err := m.From.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: readerSpec(name, info.Info.Swarm.NodeID, secrets)})
	if err != nil {
		return err
	}
	defer func() {
		after, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.Timeout)
		defer cancel()
		_, removeErr := m.From.ServiceRemove(after, created.ID, client.ServiceRemoveOptions{})
		err = errors.Join(err, removeErr, m.waitStopped(after, m.From, created.ID))
	}()
	container, err := m.containerOf(ctx, created.ID, info.Info.Name)
	if err != nil {
		return err
	}
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		return err
	}
	sealed, err := m.run(ctx, container, program, HandOverCommand, key.Recipient().String())
	if err != nil {
		return err
	}
	opened, err := age.Decrypt(bytes.NewReader(sealed), key)
	if err != nil {
		return err
	}
	return json.NewDecoder(opened).Decode(&values)
}

// readerSpec returns the spec of the temporary service. Each secret is mounted as a file named after its ID.
func readerSpec(name, node string, secrets []swarm.Secret) swarm.ServiceSpec {
	one, grace := uint64(1), time.Second
	c := &swarm.ContainerSpec{Image: name, Command: []string{program, HandOverCommand}, StopGracePeriod: &grace, Mounts: libraries()}
	for _, s := range secrets {
		c.Secrets = append(c.Secrets, &swarm.SecretReference{
			SecretID: s.ID, SecretName: s.Spec.Name, File: &swarm.SecretReferenceFileTarget{Name: s.ID, UID: "0", GID: "0", Mode: 0o400},
		})
	}
	return swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		Mode:        swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &one}},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: c,
			Placement:     &swarm.Placement{Constraints: []string{"node.id==" + node}},
			RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone},
			LogDriver:     &swarm.Driver{Name: "none"},
		},
	}
}

// containerOf waits until the only task of a service runs, and returns its container.
func (m Mover) containerOf(ctx context.Context, service, machine string) (id string, err error) {
	err = m.until(ctx, func(ctx context.Context) (bool, string, error) {
		tasks, err := m.From.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service)})
		if err != nil || len(tasks.Items) == 0 {
			return false, "no task was created", err
		}
		t := tasks.Items[0]
		switch {
		case ended(t):
			return false, "", fmt.Errorf("the task that reads them exited: %s", t.Status.Err)
		case t.Status.State == swarm.TaskStatePending && t.Status.Err != "":
			return false, "", fmt.Errorf("the Docker swarm starts no task on %s, where this command runs: %s. Let it take tasks for a moment (docker node update --availability active %s), or use another manager", machine, t.Status.Err, machine)
		case t.Status.State != swarm.TaskStateRunning || t.Status.ContainerStatus == nil:
			return false, fmt.Sprintf("the task that reads them is %s", t.Status.State), nil
		}
		id = t.Status.ContainerStatus.ContainerID
		return true, "", nil
	})
	return id, err
}

// run returns the standard output of a command in a container.
func (m Mover) run(ctx context.Context, container string, command ...string) ([]byte, error) {
	created, err := m.From.ExecCreate(ctx, container, client.ExecCreateOptions{Cmd: command, AttachStdout: true, AttachStderr: true})
	if err != nil {
		return nil, err
	}
	attached, err := m.From.ExecAttach(ctx, created.ID, client.ExecAttachOptions{})
	if err != nil {
		return nil, err
	}
	defer attached.Close()
	var stdout, stderr bytes.Buffer
	if _, err := stdcopy.StdCopy(&stdout, &stderr, attached.Reader); err != nil {
		return nil, err
	}
	ended, err := m.From.ExecInspect(ctx, created.ID, client.ExecInspectOptions{})
	if err == nil && ended.ExitCode != 0 {
		err = fmt.Errorf("exit status %d: %s", ended.ExitCode, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.Bytes(), err
}
