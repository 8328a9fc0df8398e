package label

import (
	"cmp"
	"fmt"
	"regexp"

	"github.com/moby/moby/api/types/swarm"
)

var (
	projectTasks    = section{"projects", OnTask}
	projectServices = section{"projects", OnService}
	projectNetworks = section{"projects", OnNetwork}
	projectNames    = section{"projects", OnContainer}

	portList    = regexp.MustCompile(`^(\d+(-\d+)?(/\w+)?,?)+$`).MatchString
	nodeAndPath = regexp.MustCompile(`^[^:]+:/`).MatchString
	numbers     = regexp.MustCompile(`^\d+(,-?\d+)?$`).MatchString
)

// Labels that "meshctl compose" sets.
var (
	Compose       = projectTasks.declare("mesh.compose", "=web", Label{}, "The container follows Compose's rules, as this service of its project.")
	ContainerName = projectTasks.declare("mesh.container-name", "", Label{}, "The key `container_name`.")
	Expose        = projectTasks.declare("mesh.expose", "=80,53/udp", Label{Valid: portList}, "The key `expose`.")
	Eth0          = projectTasks.declare("mesh.eth0", "=ingress", Label{Check: emptyOr(Eth0Ingress, "network")},
		"`eth0` is the interface that leads outside, or with `network` that of the first network.")

	InPlace    = projectServices.declare("mesh.in-place", "=NODE:/srv/shop", Label{Valid: nodeAndPath}, "Where the project runs in place.")
	DataNode   = projectServices.declare("mesh.data-node", "", Label{}, "The node that has the paths and shared volumes of the service.")
	ImageFacts = projectServices.declare("mesh.image", "", Label{private: true}, "What its image declares.")
	Stopped    = projectServices.declare("mesh.stopped", "", Label{Valid: numbers}, "`compose stop` has stopped it.")
	Restarted  = projectServices.declare("mesh.restarted", "", Label{Valid: numbers}, "The forced update that waits for no other service.")

	EngineNetwork = projectNetworks.declare("mesh.engine-network", "=proxy", Label{}, "The network stands for this one of the engine.")
	Reserved      = projectNames.declare("mesh.reserved", "=shop", Label{}, "The container keeps Compose from starting this project again.")
)

// Eth0Ingress is the value of Eth0 for a container whose interface on the ingress network has that name.
const Eth0Ingress = "ingress"

// Labels by which Docker Compose finds its objects. It ignores containers without ComposeHash and ComposeOneOff.
const (
	ComposeProject = "com.docker.compose.project"
	ComposeService = "com.docker.compose.service"
	ComposeNumber  = "com.docker.compose.container-number"
	ComposeOneOff  = "com.docker.compose.oneoff"
	ComposeHash    = "com.docker.compose.config-hash"
)

// OwnTargets begins the targets of all mounts that meshd adds to a container.
const OwnTargets = "/dev/.mesh-"

// WritableFiles is a directory in containers. A mount below it makes the secret or config at the rest of its path writable. If the mount
// is a volume, that keeps the file.
const WritableFiles = OwnTargets + "files"

// AnchorTarget and TogetherTarget have empty volumes, which keep the services of a project on one node.
const AnchorTarget, TogetherTarget = OwnTargets + "node", OwnTargets + "together"

// InPlaceTarget begins the target of a volume that stands for a directory of a project in place. The container does not get this mount,
// because whoever deletes the engine's data would then empty the directory.
const InPlaceTarget = OwnTargets + "in-place-"

// InProject reports whether tasks follow Compose's rules. c may be nil.
func InProject(c *swarm.ContainerSpec) bool { return c != nil && c.Labels[Compose] != "" }

// ContainerNameOf returns the name that Compose would give the container of a task with these labels.
func ContainerNameOf(labels map[string]string, project string, slot int) string {
	return cmp.Or(labels[ContainerName], fmt.Sprintf("%s-%s-%d", project, labels[Compose], max(slot, 1)))
}
