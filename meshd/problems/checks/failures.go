package checks

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// failure holds the details that are needed to explain a task's error.
type failure struct {
	service, node string
	err           string
	why           reasons.Task
	exit          int
	image         string
	keepsData     bool               // the service writes to a volume or a path of its node
	memory        int64              // limit in bytes, or zero
	ports         []swarm.PortConfig // published by the service
}

func failureOf(v *store.View, s *store.Service, t *store.Task) failure {
	f := failure{service: s.Spec.Name, err: tasklife.Problem(t), why: t.Why()}
	if n := v.Node(t.NodeID); n != nil && tasklife.Placed(t) {
		f.node = check.OfNode(n).Name
	}
	if c := t.Status.ContainerStatus; c != nil && tasklife.Ended(t) {
		f.exit = c.ExitCode
	}
	template := &s.Spec.TaskTemplate
	if spec := v.Spec(t.ServiceID, t.SpecVersion); spec != nil {
		template = &spec.Template
	}
	f.keepsData = len(volumes.Writable(volumes.WithKept(s, template))) > 0
	if c := template.ContainerSpec; c != nil {
		f.image = c.Image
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

// symptom explains the errors that it matches.
type symptom struct {
	matches func(why reasons.Task, text string) bool // the text is in lower case
	explain func(f failure) (says, advice string)
}

func has(some reasons.Task) func(reasons.Task, string) bool {
	return func(why reasons.Task, _ string) bool { return why.Has(some) }
}

func anyOf(parts ...string) func(reasons.Task, string) bool {
	return func(_ reasons.Task, text string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
	}
}

func missingImage(_ reasons.Task, text string) bool { return registries.Missing(text) }

// ofPull excludes the errors of a container that has its image. They can have the same words, as in "permission denied".
func ofPull(matches func(reasons.Task, string) bool) func(reasons.Task, string) bool {
	return func(why reasons.Task, text string) bool { return !why.Has(reasons.StartFailed) && matches(why, text) }
}

// explain returns the cause of a failure and advice for the user.
func explain(f failure) (says, advice string) {
	text := strings.ToLower(f.err)
	if f.why.Has(reasons.StartFailed) {
		f.err, f.exit = strings.TrimPrefix(f.err, agent.StartFailed+": "), 0 // the program has not run
	}
	for _, s := range symptoms() {
		if s.matches(f.why, text) {
			return s.explain(f)
		}
	}
	logs := fmt.Sprintf("read more of its logs: `docker service logs --tail 50 %s`", f.service)
	switch {
	case f.why.Has(reasons.TimedOut):
		return "it reaches its time limit", logs + ". If it needs more time, raise its label " + label.Timeout
	case f.exit == killed:
		return "the program was killed (exit code 137)", logs + ". If there is nothing, the machine may have been short of memory: see `dmesg` there"
	case f.exit != 0:
		return fmt.Sprintf("the program exits with code %d", f.exit), logs
	case f.err == "" && f.keepsData: // some databases exit with 0 when they refuse their data
		return "the program exits by itself, with code 0", logs
	case f.err == "":
		return "the program exits by itself, without an error, but a service needs one that keeps running",
			fmt.Sprintf("check the command of the service. For work that finishes, create a job: `docker service create --mode replicated-job …`. Or %s", logs)
	}
	return f.err, fmt.Sprintf("see all tasks and their errors: `docker service ps --no-trunc %s`", f.service)
}

// killed is the exit code of a process killed by SIGKILL.
const killed = 137

// symptoms returns the known errors of agents, engines and the scheduler. The first match applies. The engine messages are those of
// Docker 20.10 to 29.
func symptoms() []symptom {
	return append(placementSymptoms(),
		symptom{has(reasons.Unhealthy), unhealthy}, // health check output is arbitrary and could match any entry below
		symptom{has(reasons.OutOfMemory), outOfMemory},
		symptom{ofPull(anyOf("access denied to image", "pull access denied", "unauthorized", "no basic auth credentials", "denied: ")), func(f failure) (string, string) {
			return fmt.Sprintf("the registry does not give out the image %s: it does not exist, or needs a login", imageName(f.image)),
				fmt.Sprintf("check the name: `docker service update --image NAME:TAG %s`. For a private image, `docker login` first and add `--with-registry-auth`.", f.service)
		}},
		symptom{ofPull(missingImage), func(f failure) (string, string) {
			return fmt.Sprintf("the image %s does not exist in its registry, or not for the processor of node %s", imageName(f.image), f.node),
				fmt.Sprintf("check its name and tag: `docker service update --image NAME:TAG %s`", f.service)
		}},
		symptom{ofPull(anyOf("dial tcp", "has not responded within", "client.timeout exceeded")), func(f failure) (string, string) {
			return fmt.Sprintf("node %s does not have the image %s, and cannot reach its registry: %s", f.node, imageName(f.image), lastPart(f.err)),
				"check the image's name, and whether the node reaches the registry. Without one, load the image on each node: `docker load`"
		}},
		symptom{anyOf("no such image", "cannot pull image"), func(f failure) (string, string) {
			return fmt.Sprintf("node %s cannot get the image %s: %s", f.node, imageName(f.image), lastPart(f.err)),
				fmt.Sprintf("check the image's name, and try on the node: `docker pull %s`", imageName(f.image))
		}},
		symptom{anyOf("is in use on this node by"), func(f failure) (string, string) {
			return strings.Replace(f.err, "on this node", "on node "+f.node, 1), "stop that program, or publish another port: " + f.otherPort()
		}},
		symptom{anyOf("address already in use", "port is already allocated"), func(f failure) (string, string) {
			return fmt.Sprintf("a port that the service publishes is taken on node %s: %s", f.node, f.err),
				"stop what uses the port there, or publish another one: " + f.otherPort()
		}},
		symptom{anyOf("executable file not found", `": stat `), func(f failure) (string, string) {
			_, program, _ := strings.Cut(f.err, `exec: "`)
			program = program[:max(strings.IndexAny(program, `" =`), 0)] // arguments may have passwords
			return fmt.Sprintf("the image has no program %q", program),
				fmt.Sprintf("check the command: `docker service update --args \"COMMAND\" %s`, or `--entrypoint`", f.service)
		}},
		symptom{anyOf("exec format error"), func(f failure) (string, string) {
			return fmt.Sprintf("the image %s is made for another kind of processor than node %s has", imageName(f.image), f.node),
				"use an image for this platform, or a constraint such as `--constraint-add node.platform.arch==x86_64`"
		}},
		symptom{anyOf("bind source path does not exist"), func(f failure) (string, string) {
			return fmt.Sprintf("a folder that the service mounts does not exist on node %s: %s", f.node, lastPart(f.err)),
				"create it on each node where the service may run, or use a volume: `--mount type=volume,…`"
		}},
		symptom{anyOf("no longer exists"), func(f failure) (string, string) {
			return f.err,
				fmt.Sprintf("create it again, and update the service to the new one: `docker service update --secret-rm … --secret-add … %s` (or `--config-…`)", f.service)
		}},
	)
}

func outOfMemory(f failure) (says, advice string) {
	if f.memory == 0 {
		return fmt.Sprintf("node %s ran out of memory, and the kernel killed the program", f.node),
			fmt.Sprintf("run less there, or reserve what the service needs: `docker service update --reserve-memory 512M %s`", f.service)
	}
	return fmt.Sprintf("the program needs more memory than the service's limit of %s, and was killed", units.BytesSize(float64(f.memory))),
		fmt.Sprintf("raise the limit: `docker service update --limit-memory %s %s`", strings.ReplaceAll(units.BytesSize(float64(2*f.memory)), "iB", ""), f.service)
}

func unhealthy(f failure) (says, advice string) {
	return "its health check fails", fmt.Sprintf("check the health check's command and what the program says: `docker service logs %s`. If it only needs longer to start: `docker service update --health-start-period 2m %s`",
		f.service, f.service)
}

// imageName returns an image's name without its digest.
func imageName(image string) string {
	name, _, _ := strings.Cut(image, "@")
	return name
}

// lastPart returns the innermost cause in the message of a wrapped error.
func lastPart(err string) string {
	return strings.TrimSuffix(strings.TrimSpace(err[strings.LastIndex(err, ": ")+1:]), ".")
}
