// Package machine sets up and checks the machine that meshctl runs on. It needs Linux with systemd.
package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/diagnose"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/setup"
)

// Options contains the flags of setup.
type Options struct {
	setup.Options
	DryRun, Yes bool
	// SocketChosen is set if the user has given a value for DockerSocket.
	SocketChosen bool
}

// Setup shows what has to change on this machine, and changes it.
func Setup(ctx context.Context, dockerCLI command.Cli, s setup.Setup, o Options) error {
	machine, findings, err := setup.Inspect(ctx, o.Options)
	if err != nil {
		return err
	}
	if n := printProblems(dockerCLI.Out(), findings); n > 0 {
		return cli.StatusError{StatusCode: 1, Status: fmt.Sprintf("%d problems to solve first, nothing was changed", n)}
	}
	if o.DockerSocket, err = o.chooseSocket(dockerCLI, machine); err != nil {
		return err
	}
	steps, err := setup.Plan(machine, o.Options)
	if err != nil {
		return err
	}
	out := dockerCLI.Out()
	if len(steps) == 0 {
		fmt.Fprintln(out, "Nothing to change on this machine.")
		return nil
	}
	fmt.Fprintln(out, "To change on this machine:")
	for _, step := range steps {
		fmt.Fprintln(out, "-", step.Title)
		for _, note := range step.Notes {
			fmt.Fprintln(out, "  Note:", note)
		}
	}
	if o.DryRun {
		return nil
	}
	if !o.Yes {
		if err := terminal.Confirm(dockerCLI); err != nil {
			return err
		}
	}
	fmt.Fprintln(out, "Changing:")
	return s.Apply(ctx, steps)
}

// chooseSocket reports whether meshd gets Docker's socket. Yes accepts the default of the question.
func (o Options) chooseSocket(dockerCLI command.Cli, m setup.Machine) (bool, error) {
	offers := !o.SocketChosen && !o.Yes && !o.DryRun && dockerCLI.In().IsTerminal()
	wanted := o.DockerSocket || o.Yes && !o.SocketChosen
	if m.MovedSocket || !offers && !wanted {
		return false, nil
	}
	out := dockerCLI.Out()
	if why := m.WhySocketStays(); why != "" {
		fmt.Fprintf(out, "The engine keeps %s, because %s.\n", engineSocket, why)
		return false, nil
	}
	if !offers {
		return true, nil
	}
	fmt.Fprintf(out, "With %s, meshd shows the cluster to docker and to tools for Swarm. No container stops.\n", engineSocket)
	for _, note := range m.SocketNotes() {
		fmt.Fprintln(out, "  Note:", note)
	}
	return terminal.Offer(dockerCLI, "Give meshd that socket?")
}

// Join lets the machine join a swarm, or says how to go on.
func Join(ctx context.Context, dockerCLI command.Cli, join client.SwarmJoinOptions) error {
	if len(join.RemoteAddrs) == 0 {
		if _, err := os.Stat(setup.MemberFile); err == nil {
			fmt.Fprintln(dockerCLI.Out(), "This machine is ready, and is a node of a cluster.")
			return nil
		}
		fmt.Fprintln(dockerCLI.Out(), `This machine is ready. Next: "meshctl swarm init" for a new cluster. To join one, run "meshctl swarm join-token worker" on its manager.`)
		return nil
	}
	if _, err := dockerCLI.Client().SwarmJoin(ctx, join); err != nil {
		return err
	}
	fmt.Fprintln(dockerCLI.Out(), "This machine is ready and has joined the cluster.")
	return nil
}

// printProblems prints what setup cannot solve, and returns how many problems there are. It also says what the machine will lack.
func printProblems(out io.Writer, findings []doctor.Finding) int {
	n := 0
	for _, f := range findings {
		if f.Level == doctor.Problem {
			n++
		}
		if f.Level == doctor.Problem || f.Advice != "" && (f.Check == doctor.EBPF || f.Check == doctor.EngineWarning) {
			fmt.Fprintf(out, "%s: %s\n    %s\n", f.Check, f.Says, f.Advice)
		}
	}
	return n
}

// Undo restores what Setup has changed.
func Undo(ctx context.Context, dockerCLI command.Cli, s setup.Setup, onlySocket bool) error {
	if onlySocket {
		return ignoreNothingToUndo(dockerCLI, s.Undo(ctx, setup.OnlyDockerSocket))
	}
	info, err := dockerCLI.Client().Info(ctx, client.InfoOptions{})
	if err == nil && info.Info.Swarm.LocalNodeState != swarm.LocalNodeStateInactive && info.Info.Swarm.LocalNodeState != "" {
		return errors.New("this machine is in a swarm: leave it first (meshctl swarm leave)")
	}
	return ignoreNothingToUndo(dockerCLI, s.Undo(ctx, setup.All))
}

// ignoreNothingToUndo prints a notice and returns nil if there was nothing to undo.
func ignoreNothingToUndo(dockerCLI command.Cli, err error) error {
	if errors.Is(err, setup.ErrNothing) {
		fmt.Fprintln(dockerCLI.Out(), "Nothing to undo:", err)
		return nil
	}
	return err
}

// engineSocket is the default socket of the local engine. It is used if meshd does not answer.
const engineSocket = "/var/run/docker.sock"

// Examine runs the checks that do not need meshd.
func Examine(ctx context.Context, why error) doctor.Reports {
	name, _ := os.Hostname()
	meshd := doctor.Finding{Check: "meshd", Level: doctor.Problem, Says: why.Error(), Advice: "start it: systemctl start meshd; its log: journalctl -u meshd"}
	if _, reason, failed := strings.Cut(why.Error(), report.Failed); failed {
		meshd.Says, meshd.Advice = "it has failed: "+reason, "remove the cause; systemd keeps starting meshd, with the flags in /etc/default/meshd"
	}
	if errors.Is(why, fs.ErrPermission) {
		meshd.Level, meshd.Advice = doctor.Skipped, "run it as root on this machine: the socket is root's"
	}
	hangs := errors.Is(why, diagnose.ErrHangs)
	if hangs {
		meshd.Advice = "this logs where it hangs, and systemd starts it again: systemctl kill --kill-who=main --signal=ABRT meshd"
	}
	findings := []doctor.Finding{meshd}
	flags, _ := setup.ReadFlags() // the defaults are a good guess
	c := doctor.Config{Engine: engineSocket, BesideSwarm: flags.BesideSwarm(), Ports: flags.Ports(), Free: !hangs}
	findings = append(findings, doctor.Machine(ctx, c)...)
	return doctor.Reports{Reports: []doctor.Report{{Hostname: name, Time: time.Now(), Findings: findings}}}
}
