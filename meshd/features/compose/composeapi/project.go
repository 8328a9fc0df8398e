package composeapi

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// PathDeployed is a call of a node to a manager. It takes the name of a project, and reports whether that runs in place on the node.
const PathDeployed = "/v1/project"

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
	// Data is the directory of the database that it starts, unless that is in one of Volumes.
	Data string `json:",omitempty"`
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

// InventoryRequest asks what nodes have of a project.
type InventoryRequest struct {
	Project string
	// Node is the ID of the only node to ask, or empty for all.
	Node  string
	Paths []string
}

// Inventory is what a node has of a project.
type Inventory struct {
	NodeID, Hostname string
	// Error says why the rest is unknown.
	Error string
	// Machine is the result of ThisMachine there.
	Machine string
	// Inodes has those paths of the request that exist and are not empty directories.
	Inodes map[string]uint64
	// Ran is set if the project has run in place, or Compose has left containers, volumes or networks. Taken is set if the node keeps
	// Compose from running the project.
	Ran, Taken bool
	Containers []Container
	// Networks has the engine's own networks by name.
	Networks map[string]Network
	// Replaced lists the services whose tasks write to a directory that is no longer at its path.
	Replaced []string
	// Empty lists the volumes for directories that had no files when they were last seen.
	Empty []string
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
	// In a Move, Mounts has only some of these. Writes has all, and Sources also those that it only reads.
	Writes, Sources map[string]string
	// OnlyIPv4 lists the ports, such as 80/tcp, that the engine offers at a public IPv6 address, although the program listens only on IPv4.
	OnlyIPv4 []string `json:",omitempty"`
}

// Copy is a directory that a container has outside of volumes, with the volume that gets its files.
type Copy struct {
	Service, Path, Volume string
	Slot                  int
}

// Move is a step between Compose and the cluster.
type Move struct {
	Project, Node string
	// Containers are those that Compose must not create, with the mounts that the project does not name.
	Containers []Container
	// Rename has the new names of anonymous volumes.
	Rename map[string]string
	Copy   []Copy
	// Directories are the volumes that stand for the project's directories.
	Directories []mount.Mount
	// Client is the result of Process for the command that moves the project. If it dies, the node completes or undoes the move.
	Client string
	// Shared lists the networks that stay in the engine.
	Shared []string
	// Missing lists the directories to create.
	Missing []string
	// Stop lets Take stop containers. Start lets Return start those again, and Discard lets it create none.
	Stop, Start, Discard bool
}

// ThisMachine returns a text that is the same for the processes of a machine, outside of containers.
func ThisMachine() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // nodes have it
	name, _ := os.Hostname()
	return name + " " + strings.TrimSpace(string(boot))
}

// Process returns a text that begins with the ID of a process, and tells it from all others. It returns "" if the process has ended.
func Process(pid string) string {
	const startField = 19 // after the name; see proc_pid_stat(5)
	stat, _ := os.ReadFile("/proc/" + pid + "/stat")
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= startField || fields[0] == "Z" {
		return ""
	}
	return pid + " " + fields[startField] + " " + processSpace()
}

// IsNearby reports whether a result of Process is from this machine and PID namespace, so that the caller can tell when it has ended.
func IsNearby(process string) bool { return strings.HasSuffix(process, " "+processSpace()) }

func processSpace() string {
	namespace, _ := os.Readlink("/proc/self/ns/pid") // nodes have it
	return ThisMachine() + " " + namespace
}

// SameSource reports whether two names of volumes, or two paths of this machine, stand for the same data.
func SameSource(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return filepath.Clean(a) == filepath.Clean(b) || errA == nil && errB == nil && os.SameFile(x, y)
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
	dir := database.Container{WorkingDir: c.WorkingDir, Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env}.Server().Dir
	if dir != "/" && !slices.ContainsFunc(image.Volumes, func(outer string) bool { return strings.HasPrefix(dir+"/", outer+"/") }) {
		image.Data = dir
	}
	return image
}
