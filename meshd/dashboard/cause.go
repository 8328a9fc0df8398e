package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// failure holds the details that are needed to explain a task's error.
type failure struct {
	service, node string
	err           string // without the agent's prefixes
	exit          int
	image         string
	command       []string
	memory        int64              // limit in bytes, or zero
	ports         []swarm.PortConfig // published by the service
}

// taskProblem explains the newest error of a slot.
func (r Reader) taskProblem(s *store.Service, t *slotFailures, level Level) *Problem {
	p := &Problem{Level: level, Task: t.last.ID, Since: t.since}
	p.Message, p.Advice = explain(r.failureOf(s, t.last))
	if c := t.last.Status.ContainerStatus; c != nil {
		p.Logs = c.ContainerID != "" && tasklife.Ended(t.last)
	}
	if t.crashes >= crashes {
		p.Message += fmt.Sprintf(" This has happened %d times in the last %d minutes.", t.crashes, int(crashWindow.Minutes()))
	}
	if t.final {
		p.Message += " The service's restart policy allows no further attempt."
		p.Advice += fmt.Sprintf(". Then start it again: `docker service update --force %s`", s.Spec.Name)
	}
	return p
}

func (r Reader) failureOf(s *store.Service, t *store.Task) failure {
	f := failure{service: s.Spec.Name, node: r.nodeName(t), err: strings.TrimPrefix(tasklife.Problem(t.Status), agent.StartFailed+": ")}
	f.err = strings.ReplaceAll(f.err, "`", "'") // the page would show the output of a health check as a command to run
	if c := t.Status.ContainerStatus; c != nil && tasklife.Ended(t) {
		f.exit = c.ExitCode
	}
	template := &s.Spec.TaskTemplate
	if v := r.Spec(t.ServiceID, t.SpecVersion); v != nil {
		template = &v.Template
	}
	if c := template.ContainerSpec; c != nil {
		f.image, f.command = c.Image, slices.Concat(c.Command, c.Args)
	}
	if l := template.Resources; l != nil && l.Limits != nil {
		f.memory = l.Limits.MemoryBytes
	}
	if e := s.Spec.EndpointSpec; e != nil {
		f.ports = e.Ports
	}
	return f
}

// otherPort returns the command that replaces the published port named in the error.
func (f failure) otherPort() string {
	for _, p := range f.ports {
		if p.PublishMode == swarm.PortConfigPublishModeHost && strings.Contains(f.err, strconv.Itoa(int(p.PublishedPort))) {
			return fmt.Sprintf("`docker service update --publish-rm %d --publish-add mode=host,published=PORT,target=%d %s`", p.TargetPort, p.TargetPort, f.service)
		}
	}
	return fmt.Sprintf("`docker service update --publish-rm OLD --publish-add NEW %s`", f.service)
}

// nodeName returns the display name of a task's node.
func (r Reader) nodeName(t *store.Task) string {
	if n := r.Node(t.NodeID); n != nil {
		return cmp.Or(n.Hostname(), n.ID)
	}
	return t.NodeID
}

// symptom explains the errors that it matches.
type symptom struct {
	matches func(text string) bool // the text is in lower case
	explain func(f failure) (says, advice string)
}

func anyOf(parts ...string) func(string) bool {
	return func(text string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
	}
}

// explain returns the cause of a failure and advice for the user.
func explain(f failure) (says, advice string) {
	text := strings.ToLower(f.err)
	for _, s := range symptoms() {
		if s.matches(text) {
			return s.explain(f)
		}
	}
	logs := fmt.Sprintf("Read more of its logs: `docker service logs --tail 50 %s`", f.service)
	switch {
	case f.exit == killed:
		return "The program was killed (exit code 137).", logs + ". If there is nothing, the machine may have been short of memory: see `dmesg` there."
	case f.exit != 0:
		return fmt.Sprintf("The program exits with code %d.", f.exit), logs
	case f.err == "":
		return "The program exits by itself, without an error. A service needs one that keeps running.",
			fmt.Sprintf("Check the command of the service. For work that finishes, create a job: `docker service create --mode replicated-job …`. %s", logs)
	}
	return sentence(f.err), fmt.Sprintf("All tasks and their errors: `docker service ps --no-trunc %s`", f.service)
}

// killed is the exit code of a process killed by SIGKILL.
const killed = 137

// symptoms returns the known errors of agents, engines and the scheduler. The first match applies. The engine messages are those of
// Docker 20.10 to 29.
func symptoms() []symptom {
	return append(placementSymptoms(),
		symptom{anyOf(agent.ErrUnhealthy.Error()), unhealthy}, // health check output is arbitrary and could match any entry below
		symptom{anyOf(agent.OutOfMemory), outOfMemory},
		symptom{anyOf("access denied to image", "pull access denied", "unauthorized", "no basic auth credentials", "denied: "), func(f failure) (string, string) {
			return fmt.Sprintf("The registry does not give out the image %s: it does not exist, or needs a login.", short(f.image)),
				fmt.Sprintf("Check the name: `docker service update --image NAME:TAG %s`. For a private image, `docker login` first and add `--with-registry-auth`.", f.service)
		}},
		symptom{registries.Missing, func(f failure) (string, string) {
			return fmt.Sprintf("The image %s does not exist in its registry, or not for the processor of node %s.", short(f.image), f.node),
				fmt.Sprintf("Check its name and tag: `docker service update --image NAME:TAG %s`", f.service)
		}},
		symptom{anyOf("dial tcp", "has not responded within", "client.timeout exceeded"), func(f failure) (string, string) {
			return fmt.Sprintf("Node %s does not have the image %s, and cannot reach its registry: %s.", f.node, short(f.image), lastPart(f.err)),
				"Check the image's name, and whether the node reaches the registry. Without one, load the image on each node: `docker load`"
		}},
		symptom{anyOf("no such image", "cannot pull image"), func(f failure) (string, string) {
			return fmt.Sprintf("Node %s cannot get the image %s: %s.", f.node, short(f.image), lastPart(f.err)),
				fmt.Sprintf("Check the image's name, and try on the node: `docker pull %s`", short(f.image))
		}},
		symptom{anyOf("is in use on this node by"), func(f failure) (string, string) {
			return sentence(strings.Replace(f.err, "on this node", "on node "+f.node, 1)), "Stop that program, or publish another port: " + f.otherPort()
		}},
		symptom{anyOf("address already in use", "port is already allocated"), func(f failure) (string, string) {
			return fmt.Sprintf("A port that the service publishes is taken on node %s: %s", f.node, sentence(f.err)),
				"Stop what uses the port there, or publish another one: " + f.otherPort()
		}},
		symptom{anyOf("executable file not found", "no such file or directory: unknown", `": stat `), func(f failure) (string, string) {
			return fmt.Sprintf("The image has no program %q.", strings.Join(f.command, " ")),
				fmt.Sprintf("Check the command: `docker service update --args \"COMMAND\" %s`, or `--entrypoint`", f.service)
		}},
		symptom{anyOf("exec format error"), func(f failure) (string, string) {
			return fmt.Sprintf("The image %s is made for another kind of processor than node %s has.", short(f.image), f.node),
				"Use an image for this platform, or a constraint such as `--constraint-add node.platform.arch==x86_64`"
		}},
		symptom{anyOf("bind source path does not exist"), func(f failure) (string, string) {
			return fmt.Sprintf("A folder that the service mounts does not exist on node %s: %s.", f.node, lastPart(f.err)),
				"Create it on each node where the service may run, or use a volume: `--mount type=volume,…`"
		}},
		symptom{anyOf("no longer exists"), func(f failure) (string, string) {
			return sentence(f.err),
				fmt.Sprintf("Create it again, and update the service to the new one: `docker service update --secret-rm … --secret-add … %s` (or `--config-…`)", f.service)
		}},
	)
}

func outOfMemory(f failure) (says, advice string) {
	if f.memory == 0 {
		return fmt.Sprintf("Node %s ran out of memory, and the kernel killed the program.", f.node),
			fmt.Sprintf("Run less there, or reserve what the service needs: `docker service update --reserve-memory 512M %s`", f.service)
	}
	return fmt.Sprintf("The program needs more memory than the service's limit of %s, and was killed.", units.BytesSize(float64(f.memory))),
		fmt.Sprintf("Raise the limit: `docker service update --limit-memory %s %s`", strings.ReplaceAll(units.BytesSize(float64(2*f.memory)), "iB", ""), f.service)
}

func unhealthy(f failure) (says, advice string) {
	_, output, _ := strings.Cut(f.err, agent.ErrUnhealthy.Error())
	says = "The health check fails, so the task is replaced."
	if output = strings.Trim(output, ": "); output != "" {
		says = sentence(says + " It says: " + output)
	}
	return says, fmt.Sprintf("Check the health check's command and what the program says: `docker service logs %s`. If it only needs longer to start: `docker service update --health-start-period 2m %s`",
		f.service, f.service)
}

// slowStep explains why a task may take long to start.
func slowStep(s *store.Service, t *store.Task, node string) (says, advice string) {
	ps := fmt.Sprintf("`docker service ps --no-trunc %s`", s.Spec.Name)
	switch state := t.Status.State; {
	case state == swarm.TaskStatePreparing:
		return fmt.Sprintf("Node %s is still preparing a task. Usually it downloads a large image.", node), "Wait, or check the node's connection to the registry. The node's log tells more: `journalctl -u meshd`"
	case state == swarm.TaskStateStarting:
		return fmt.Sprintf("A task on node %s has started, but its health check has not passed yet.", node), fmt.Sprintf("See what the program does: `docker service logs %s`", s.Spec.Name)
	case state == swarm.TaskStateAssigned || state == swarm.TaskStateAccepted:
		return fmt.Sprintf("Node %s has not begun with a task that it got.", node), "Check `systemctl status meshd` and the Docker Engine there."
	}
	return "A task waits for the managers.", "See " + ps + " and `meshctl doctor`"
}

// short returns an image's name without its digest.
func short(image string) string {
	name, _, _ := strings.Cut(image, "@")
	return name
}

// lastPart returns the innermost cause in the message of a wrapped error.
func lastPart(err string) string {
	return strings.TrimSuffix(strings.TrimSpace(err[strings.LastIndex(err, ": ")+1:]), ".")
}

// sentence capitalizes text and ends it with a full stop.
func sentence(text string) string {
	text = strings.TrimSuffix(strings.TrimSpace(text), ".")
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}
