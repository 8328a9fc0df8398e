// Package project has the messages by which "meshctl compose" looks at nodes, and moves a project between Docker Compose and the cluster.
//
// This package is internal to meshd. Other modules should not import it.
package project

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
)

// Path precedes the name of each call, on managers and on nodes. All use POST.
const Path = "/mesh/projects/"

// Calls, with their requests and responses.
const (
	CallImage  = "image"  // ImageRequest, Image
	CallAdopt  = "adopt"  // Adoption
	CallSurvey = "survey" // SurveyRequest, a Survey of each node
	CallTake   = "take"   // Move
	CallFinish = "finish" // Move
	CallReturn = "return" // Move
)

// TooOld is the error for a node that does not know these calls.
const TooOld = "the node needs a newer meshd"

// ImageRequest asks what an image declares.
type ImageRequest struct {
	Project, Ref, Auth string
	// Pull lets the manager get an image that it lacks.
	Pull bool
}

// Image is what an image declares.
type Image struct {
	Ref     string
	Volumes []string `json:",omitempty"`
	// Server is its command, if it also exposes ports.
	Server  []string `json:",omitzero"`
	Checked bool     `json:",omitempty"` // it has a health check
}

// Adoption gives the anonymous volumes of a task names.
type Adoption struct {
	Project, Task string
	// Volumes has the names by path in the container.
	Volumes map[string]string
}

// SurveyRequest asks what nodes have of a project.
type SurveyRequest struct {
	Project string
	// Node is the ID of the only node to ask, or empty for all.
	Node  string
	Paths []string
}

// Survey is what a node has of a project.
type Survey struct {
	NodeID, Hostname string
	// Error says why the rest is unknown.
	Error string
	// Machine is the result of ThisMachine there.
	Machine string
	// Inodes has those paths of the request that exist and are not empty directories.
	Inodes map[string]uint64
	// Ran is set if Compose has left containers, volumes or networks, and Taken if the node keeps it from running the project.
	Ran, Taken bool
	Containers []Container
	// Networks has the engine's own networks by name.
	Networks map[string]Network
}

// Network is a network of an engine. It is Shared if it belongs to others, or has their containers.
type Network struct{ Shared, Internal bool }

// Container is a container of Compose, or the one that it would create.
type Container struct {
	Name, Service, Hostname, Directory string
	Slot                               int
	Running, Unhealthy, OneOff         bool
	// Tag is the name of its image in Compose, and Image an ID or a name with a digest.
	Tag, Image string
	// Mounts has the volumes and the paths that it writes to, by target.
	Mounts map[string]string
}

// Move is a step between Compose and the cluster.
type Move struct {
	Project, Node string
	// Containers are those that Compose must not create, with the mounts that the project does not name.
	Containers []Container
	// Rename has the new names of anonymous volumes.
	Rename map[string]string
	// Shared lists the networks that stay in the engine.
	Shared []string
	// Missing lists the directories to create.
	Missing []string
	// Stop lets CallTake stop containers. Start lets CallReturn start those again, and Discard lets it create none.
	Stop, Start, Discard bool
}

// ThisMachine returns a text that is the same for the processes of a machine, outside of containers.
func ThisMachine() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // nodes have it
	name, _ := os.Hostname()
	return name + " " + strings.TrimSpace(string(boot))
}

// ImageOf returns the facts about an image, from its configuration or that of a container that changes nothing.
func ImageOf(ref string, c *container.Config) Image {
	image := Image{Ref: ref, Checked: c.Healthcheck != nil && len(c.Healthcheck.Test) > 1}
	for target := range c.Volumes {
		image.Volumes = append(image.Volumes, path.Join("/", target))
	}
	if slices.Sort(image.Volumes); len(c.ExposedPorts) > 0 {
		image.Server = append([]string{}, c.Cmd...)
	}
	return image
}
