package nodes

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
)

// JoinCLI corrects the instructions that Docker's `swarm init` and `swarm join-token` print. On a new machine, docker talks to the engine
// instead of meshd.
type JoinCLI struct{ command.Cli }

// Out implements command.Cli.
func (c JoinCLI) Out() *streams.Out { return streams.NewOut(instructionWriter{c.Cli.Out()}) }

// instructionWriter relies on Docker's commands to write each paragraph at once.
type instructionWriter struct{ out io.Writer }

var dockerInstructions = regexp.MustCompile(`^To add a (\w+) .*\n\n +(docker swarm join --token (\S+) (\S+))\n\n$`)

// instructions ends with Docker's line, because scripts look for it.
const instructions = `To add a %s to this cluster, install meshd on that machine and run there:

    sudo meshctl setup %s --token %s

If this manager has a firewall, first run 'meshctl node allow ADDRESS' here.
Or do all of that from here, over ssh:

    meshctl node add %s--package FILE [USER@]HOST

Docker's command works after 'meshctl setup --docker-socket':

    %s

`

func (w instructionWriter) Write(p []byte) (int, error) {
	text := strings.NewReplacer("docker swarm ", "meshctl swarm ", "this swarm", "this cluster").Replace(string(p))
	if m := dockerInstructions.FindStringSubmatch(string(p)); m != nil {
		role, line, token, addr, flag := m[1], m[2], m[3], m[4], ""
		if role == "manager" {
			flag = "--manager "
		}
		text = fmt.Sprintf(instructions, role, strings.Join(setupArgs(addr), " "), token, flag, line)
	}
	_, err := io.WriteString(w.out, text)
	return len(p), err
}
