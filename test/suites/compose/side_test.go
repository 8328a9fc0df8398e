package compose

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/need"
)

// The ways to run a project.
const (
	byCompose = "compose"
	sent      = "sent"
	inPlace   = "in-place"
)

var modeFlag = flag.String("compose.mode", "", `"sent" or "in-place" for all sequences, or "compose" to check the tests themselves`)

// side runs a project in one way. Its first node is the server to which the user connects.
type side struct {
	site          *site
	nodes         []node
	mode, project string
}

// machine returns the machine that has the project's directory.
func (s side) machine() string {
	if s.mode == sent {
		return lab.Client
	}
	return s.nodes[0].Name
}

// dir returns the project's directory on that machine's disk.
func (s side) dir() string {
	dir, _ := s.site.moved.LoadOrStore(s.project, s.project)
	return dir.(string)
}

func (s side) save(file, text string) { s.site.save(s.machine(), s.dir()+"/"+file, text) }

// do runs a program in the project's directory.
func (s side) do(argv ...string) result {
	return s.site.run(s.machine(), s.dir(), s.nodes[0].Socket, argv...)
}

// docker runs a command at the engine's own socket of the first node.
func (s side) docker(args ...string) result {
	return s.site.run(s.nodes[0].Name, "", s.nodes[0].Engine, append([]string{"docker"}, args...)...)
}

// compose runs a subcommand in the project's directory.
func (s side) compose(args ...string) result {
	socket, program := s.nodes[0].Socket, []string{meshctl(), "compose"}
	if s.mode == byCompose {
		socket, program = s.nodes[0].Engine, []string{cmp.Or(os.Getenv("COMPOSE"), need.Path("build/projects/docker-compose"))}
	}
	return s.site.run(s.machine(), s.dir(), socket, slices.Concat(program, args)...)
}

// up starts the project and waits for it. Only meshctl gets the flags.
func (s side) up(flags ...string) result {
	if s.mode == byCompose {
		flags = []string{"-d", "--wait"}
	}
	return s.compose(append([]string{"up"}, flags...)...)
}

// instance is a running container.
type instance struct {
	container.InspectResponse
	node node
}

// instances returns the running containers of a service. It finds them by the label test=PROJECT-SERVICE, which the project sets.
func (s side) instances(service string) (all []instance) {
	ctx, filters := s.site.t.Context(), client.Filters{}.Add("label", "test="+s.project+"-"+service)
	for _, n := range s.nodes {
		list, err := n.engine.ContainerList(ctx, client.ContainerListOptions{Filters: filters})
		if err != nil {
			s.site.t.Error(err)
		}
		for _, c := range list.Items {
			if got, err := n.engine.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{}); err == nil && got.Container.State.Pid > 0 {
				all = append(all, instance{got.Container, n})
			}
		}
	}
	return all
}

// started returns when the containers of a service started, or "" if none runs.
func (s side) started(service string) (times string) {
	for _, c := range s.instances(service) {
		times += c.State.StartedAt
	}
	return times
}

// signal sends a signal to the main process of a service. The engine would take `docker kill` for a stop by the user.
func (s side) signal(service, signal string) result {
	all := s.instances(service)
	if len(all) != 1 {
		return result{status: -1, stderr: fmt.Sprintf("%s has %d containers, want 1", service, len(all))}
	}
	return s.site.run(all[0].node.Name, "", all[0].node.Engine, "kill", "-"+signal, fmt.Sprint(all[0].State.Pid))
}

// exec returns the output of a command in a container, or "" if it cannot run. It costs much less than a client's process.
func (s side) exec(c instance, argv ...string) string {
	ctx := s.site.t.Context()
	created, err := c.node.engine.ExecCreate(ctx, c.ID, client.ExecCreateOptions{Cmd: argv, AttachStdout: true})
	if err != nil {
		return ""
	}
	stream, err := c.node.engine.ExecAttach(ctx, created.ID, client.ExecAttachOptions{})
	if err != nil {
		return ""
	}
	defer stream.Close()
	stream.Conn.SetDeadline(time.Now().Add(*patienceFlag))
	var out strings.Builder
	stdcopy.StdCopy(&out, &out, stream.Reader)
	return out.String()
}
