// Package setup prepares a machine for meshd. It configures the Docker Engine and enables systemd units.
//
// [Inspect] reads the machine's current state. [Plan] is a pure function that returns the steps that the machine still needs. [Setup.Apply]
// makes the changes and records the previous state. [Setup.Undo] restores that state, even if an earlier version of meshd has recorded it.
package setup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/host/ports"
)

// Options selects what the machine should offer.
type Options struct {
	// DockerSocket serves meshd's API at /var/run/docker.sock. The engine then listens at EngineSocket.
	DockerSocket bool
	// BesideSwarm lets meshd run while the engine is still a member of a Docker swarm.
	BesideSwarm bool
}

// Machine is the state of a machine, as far as Plan needs it.
type Machine struct {
	// EngineOptions is the content of the engine's daemon.json, or nil if there is none.
	EngineOptions []byte
	// LiveRestore is set if the engine has it on, and will after its next start.
	LiveRestore bool
	// Firewall is the program that manages the packet filter, if it is active.
	Firewall Firewall
	// FirewalldOptions is the content of firewalld.conf, or nil unless firewalld runs. OwnedFirewall is set if it keeps other programs
	// from changing its rules. That does not follow from its version, since RHEL has the feature earlier.
	FirewalldOptions []byte
	OwnedFirewall    bool
	// OpensPorts is set if the running meshd has opened its ports for other nodes.
	OpensPorts bool
	// ClosedPorts lists the ports for which the administrator has a rule that does not accept them.
	ClosedPorts []string
	// Applied lists the steps of earlier setups.
	Applied []Step
	// Running lists the units that are enabled and active.
	Running []string
	// EngineUnit is the command line in docker.service.
	EngineUnit string
	// EngineArgs is the command line of the running engine, in which the unit's variables are replaced.
	EngineArgs string
	// MovedSocket is set if the engine listens at EngineSocket already.
	MovedSocket bool
	// SocketUnit is set if systemd has meshd-docker.socket.
	SocketUnit bool
	// SocketUsers names the running containers that have mounted the engine's socket at its usual path.
	SocketUsers []string
	// Meshd is the path of the meshd executable.
	Meshd string
	// FlagsFile is the content of /etc/default/meshd, or nil if there is none.
	FlagsFile []byte
	// Member is set if meshd is in a swarm.
	Member bool
	// DockerSwarm is set if the engine is in a Docker swarm.
	DockerSwarm bool
}

// flags returns meshd's flags after the setup.
func (m Machine) flags(o Options) Flags {
	f := parseFlags(m.FlagsFile)
	if o.BesideSwarm {
		f = append(f, flagBeside)
	}
	return f
}

// Files that steps write.
const (
	engineOptions = "/etc/docker/daemon.json"
	socketDropIn  = "/etc/systemd/system/docker.socket.d/meshd.conf"
	daemonDropIn  = "/etc/systemd/system/meshd.service.d/docker-socket.conf"
)

// EngineSocket is where the engine listens once meshd serves /var/run/docker.sock. meshd-docker.service uses the same path.
const EngineSocket = "/run/docker-engine.sock"

// nodePorts returns the ports used between nodes, such as 2377/tcp.
func nodePorts(p ports.Ports) []string {
	var out []string
	for _, p := range p.List() {
		out = append(out, p.String())
	}
	return out
}

// units lists the units that run on each node.
var units = []string{"meshd.socket", "meshd.service", "meshd-shutdown.service"}

// Step is one change to the machine. Its fields are plain data, so that it can be undone from the record alone.
type Step struct {
	// Title describes the change to the user.
	Title string
	// Notes are warnings to show before the step is applied.
	Notes []string `json:"-"`
	// Files are written first.
	Files []File `json:",omitempty"`
	// Run lists the commands to run after the files are written.
	Run [][]string `json:"-"`
	// LiveRestore makes Apply wait until the engine reports live-restore. A reload succeeds even if the engine rejects its options,
	// and the next step may restart the engine.
	LiveRestore bool `json:"-"`
	// Undo lists the commands to run after the files are restored. Each runs even if others fail.
	Undo [][]string `json:",omitempty"`
	// Closes marks the step that reverts the recorded steps which opened ports in this firewall. Neither stays in the record.
	Closes Firewall `json:"-"`
	// DockerSocket marks the step for Options.DockerSocket. After this step, the engine's clients depend on meshd being installed.
	DockerSocket bool `json:",omitempty"`
}

// File is a file that a step writes.
type File struct {
	Path    string
	Content string
	// Before is the previous content, or nil if there was no file. Apply sets it.
	Before *string
}

// Plan returns the steps that m still needs.
func Plan(m Machine, o Options) ([]Step, error) {
	var steps []Step
	if o.BesideSwarm && !parseFlags(m.FlagsFile).BesideSwarm() {
		if m.Member {
			return nil, errors.New("meshd is in a swarm already, whose nodes use other ports than beside a Docker swarm: leave it first (meshctl swarm leave)")
		}
		s, err := besideSwarm(m.FlagsFile)
		if err != nil {
			return nil, err
		}
		steps = append(steps, s)
	}
	if !m.LiveRestore {
		s, err := liveRestore(m.EngineOptions)
		if err != nil {
			return nil, err
		}
		steps = append(steps, s)
	}
	needed := nodePorts(m.flags(o).Ports())
	closed := slices.DeleteFunc(slices.Clone(needed), func(p string) bool { return !slices.Contains(m.ClosedPorts, p) })
	if len(closed) > 0 {
		return nil, fmt.Errorf("%s has rules against %s, which other nodes need: accept these ports from them first", m.Firewall, strings.Join(closed, ", "))
	}
	if m.OwnedFirewall {
		steps = append(steps, shareFirewall(m.FirewalldOptions))
	}
	if s, ok := closePorts(m); ok {
		steps = append(steps, s)
	}
	if o.DockerSocket && !m.MovedSocket && m.WhySocketStays() == "" {
		steps = append(steps, dockerSocket(m))
	}
	if missing := without(units, m.Running); len(missing) > 0 {
		steps = append(steps, Step{
			Title: "start " + strings.Join(missing, ", ") + ", now and at each boot",
			Notes: firewallNotes(m, needed),
			Run:   [][]string{append([]string{"systemctl", "enable", "--now"}, missing...)},
			Undo:  [][]string{append([]string{"systemctl", "disable", "--now"}, missing...)},
		})
	}
	return steps, nil
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}

// liveRestore returns the step that enables live-restore in daemon.json. It preserves the file's order and formatting.
func liveRestore(before []byte) (Step, error) {
	after, err := withLiveRestore(before)
	if err != nil {
		return Step{}, fmt.Errorf("%s: %w", engineOptions, err)
	}
	reload := [][]string{{"systemctl", "reload", "docker.service"}}
	return Step{
		Title: `set "live-restore" in ` + engineOptions + " and reload the engine, so that containers survive its restarts",
		Files: []File{{Path: engineOptions, Content: string(after)}}, Run: reload, LiveRestore: true, Undo: reload,
	}, nil
}

var liveRestoreFlag = regexp.MustCompile(`--live-restore(=true)?(\s|$)`)

// startsWithLiveRestore reports whether the engine's next start turns live-restore on. A reload does not turn it off when it is removed
// from daemon.json, so the running engine cannot tell.
func (m Machine) startsWithLiveRestore() bool {
	var options struct {
		LiveRestore bool `json:"live-restore"`
	}
	_ = json.Unmarshal(m.EngineOptions, &options) // liveRestore reports an invalid file
	return options.LiveRestore || liveRestoreFlag.MatchString(m.EngineUnit+" "+m.EngineArgs)
}

var liveRestoreOff = regexp.MustCompile(`("live-restore"\s*:\s*)false`)

func withLiveRestore(text []byte) ([]byte, error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return []byte("{\n  \"live-restore\": true\n}\n"), nil
	}
	var options map[string]json.RawMessage
	if err := json.Unmarshal(text, &options); err != nil {
		return nil, err
	}
	var out []byte
	switch begin := bytes.IndexByte(text, '{'); {
	case options["live-restore"] != nil:
		out = liveRestoreOff.ReplaceAll(text, []byte("${1}true"))
	case len(options) == 0:
		return withLiveRestore(nil)
	default:
		out = slices.Concat(text[:begin+1], []byte("\n  \"live-restore\": true,"), text[begin+1:])
	}
	var result struct {
		LiveRestore bool `json:"live-restore"`
	}
	if err := json.Unmarshal(out, &result); err != nil || !result.LiveRestore {
		return nil, errors.Join(errors.New(`cannot set "live-restore" here, set it to true by hand and run "systemctl reload docker"`), err)
	}
	return out, nil
}
