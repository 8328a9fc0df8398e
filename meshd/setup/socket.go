package setup

import (
	"regexp"
	"strings"
)

var (
	// usualSocket matches a -H for /var/run/docker.sock, which is also what an empty path means.
	usualSocket = regexp.MustCompile(`unix://((/var)?/run/docker\.sock)?(\s|$)`)
	optionsFile = regexp.MustCompile(`--config-file[= ](\S+)`)
)

// hasOtherOptions reports whether the engine reads another file than daemon.json.
func (m Machine) hasOtherOptions() bool {
	found := optionsFile.FindStringSubmatch(m.EngineUnit + " " + m.EngineArgs)
	return found != nil && found[1] != engineOptions
}

// WhySocketStays says why meshd cannot get /var/run/docker.sock, or returns "" if it can.
func (m Machine) WhySocketStays() string {
	switch {
	case m.DockerSwarm:
		return "the engine is in a Docker swarm, and its restart would stop the containers. Run setup again when it has left that swarm"
	case !strings.Contains(m.EngineUnit, "fd://"):
		return "the engine does not take it from systemd (dockerd -H fd://). Set DOCKER_HOST=unix:///run/meshd/meshd.sock instead"
	case usualSocket.MatchString(m.EngineUnit + " " + m.EngineArgs):
		return "the engine would take it back, since docker.service names it with a further -H. Remove that, and restart the engine"
	case m.hasOtherOptions():
		return "the engine has its own --config-file, so setup cannot make sure that its restart stops no container"
	case !m.SocketUnit:
		return "systemd has no meshd-docker.socket. Install the package of meshd, which contains it"
	}
	return ""
}

// SocketNotes returns what a user must know before meshd gets /var/run/docker.sock.
func (m Machine) SocketNotes() []string {
	notes := []string{"as on a Swarm manager, the group docker and containers with that socket then control the whole cluster"}
	if m.Member {
		notes = append(notes, "meshd restarts too, so a manager with autolock has to be unlocked afterwards")
	}
	if len(m.SocketUsers) > 0 {
		notes = append(notes, "these containers have mounted the old socket, and lose it until you restart them: "+
			strings.Join(m.SocketUsers, ", "))
	}
	return notes
}

// dockerSocket returns the step that moves the engine's socket and puts meshd's in its place. The engine has to restart. Containers
// keep running, because the live-restore step comes first.
func dockerSocket(m Machine) Step {
	stop := []string{"systemctl", "stop", "docker.socket", "docker.service"}
	start := []string{"systemctl", "start", "docker.socket", "docker.service"}
	reload, restart := []string{"systemctl", "daemon-reload"}, []string{"systemctl", "try-restart", "meshd.service"}
	return Step{
		DockerSocket: true,
		Title:        "serve meshd's API at /var/run/docker.sock, and restart the engine with its socket at " + EngineSocket,
		Notes:        m.SocketNotes(),
		Files: []File{
			{Path: socketDropIn, Content: "[Socket]\nListenStream=\nListenStream=" + EngineSocket + "\nRemoveOnStop=yes\n"},
			{Path: daemonDropIn, Content: "[Service]\nExecStart=\nExecStart=" + m.Meshd + " --engine unix://" + EngineSocket + " $MESHD_FLAGS\n"},
		},
		Run: [][]string{stop, reload, start, {"systemctl", "enable", "--now", "meshd-docker.socket"}, restart},
		// The engine stops first: "disable" reloads the units, and systemd then no longer removes the socket at EngineSocket.
		Undo: [][]string{stop, {"systemctl", "disable", "--now", "meshd-docker.socket", "meshd-docker.service"}, reload, start, restart},
	}
}
