// Package translate turns a Compose project into the specs of a stack that behaves as the project does under Docker Compose. It reports
// each key that has a different effect or none. The result depends only on the project and on Facts, which the caller gathers.
package translate

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/compose/composeapi"
)

// Note tells the user how a key differs from Compose.
type Note struct {
	// Path names the key, as in services.web.volumes.0.
	Path string
	Text string
}

// Disk reads the files of the machine that has the project. Its functions are like those of the standard library.
type Disk struct {
	Stat, Lstat  func(string) (fs.FileInfo, error)
	ReadDir      func(string) ([]fs.DirEntry, error)
	ReadFile     func(string) ([]byte, error)
	EvalSymlinks func(string) (string, error)
}

// Facts are what a translation needs beside the project.
type Facts struct {
	Disk Disk
	// Node is the ID of the node on which the project runs in place, or "" if its files are sent.
	Node string
	// Shared has the networks of that node's engine that stay there, by name.
	Shared map[string]composeapi.Network
	// Volumes has the IDs of the nodes with a copy of each volume. One that is deployed may have none yet.
	Volumes map[string][]string
	// Empty lists the volumes for directories in place that had no files.
	Empty []string
	// Images has what the images declare, by service.
	Images map[string]composeapi.Image
	// Hostnames has the names that services keep from earlier containers.
	Hostnames map[string]string
}

// ErrNotSent is among the errors of a project whose files cannot be sent to the nodes.
var ErrNotSent = errors.New(`on a node that has this directory, "meshctl compose up --in-place" uses it as it is`)

// project is a project during its translation.
type project struct {
	*types.Project
	known Facts
	disk  Disk
	notes []Note
	errs  []error
	// directories has the names of the volumes that stand for directories of this machine, by absolute path.
	directories map[string]string
	// writable lists those of them that a service mounts without :ro.
	writable []string
	// written has the services of all profiles before their mounts are translated.
	written []types.ServiceConfig
	// unsendable is set if a mount was refused that would work in place.
	unsendable bool
	// missing is Result.Missing.
	missing []string
}

// service is a service during its translation.
type service struct {
	types.ServiceConfig
	p       *project
	selinux *swarm.SELinuxContext
	// created lists the targets of the bind mounts whose sources the node creates.
	created []string
	// files and bytes count what travels with the service.
	files, bytes int
}

// rewrite replaces the keys that a stack lacks, and returns the services by name.
func (p *project) rewrite() (map[string]*service, error) {
	p.trimHooks()
	p.judgeKeys()
	p.each((*service).restart)
	p.inheritVolumes()
	p.written = slices.Collect(maps.Values(p.AllServices()))
	p.findDirectories()
	p.keepTogether()
	p.each((*service).identity)
	p.networkModes()
	p.aliases()
	p.networks()
	services := map[string]*service{}
	p.each(func(s *service) {
		s.fileObjects()
		s.stayInPlace()
		s.mounts()
		s.addresses()
		s.privileges()
		s.process()
		s.resources()
		s.security()
		s.traefik()
		services[s.Name] = s
	})
	if p.unsendable {
		p.errs = append(p.errs, ErrNotSent)
	}
	return services, errors.Join(p.errs...)
}

// each lets a function change the services, in the order of their names.
func (p *project) each(change func(*service)) {
	for _, name := range sorted(p.Services) {
		s := &service{ServiceConfig: p.Services[name], p: p}
		change(s)
		p.Services[name] = s.ServiceConfig
	}
}

func (p *project) note(path, format string, args ...any) {
	p.notes = append(p.notes, Note{path, fmt.Sprintf(format, args...)})
}

func (p *project) refuse(path, format string, args ...any) {
	p.errs = append(p.errs, fmt.Errorf("%s: %s", path, fmt.Sprintf(format, args...)))
}

func (s *service) note(key, format string, args ...any) {
	s.p.note("services."+s.Name+"."+key, format, args...)
}

func (s *service) refuse(key, format string, args ...any) {
	s.p.refuse("services."+s.Name+"."+key, format, args...)
}

// deploy returns the section deploy, and creates it if necessary.
func (s *service) deploy() *types.DeployConfig {
	if s.Deploy == nil {
		s.Deploy = &types.DeployConfig{}
	}
	return s.Deploy
}

// single reports whether the service has at most one task.
func (s *service) single() bool {
	return s.GetScale() <= 1 && (s.deploy().Mode == "" || s.Deploy.Mode == "replicated")
}

// add adds an entry to a map that may be nil. An existing entry stays.
func add[M ~map[string]V, V any](m *M, key string, value V) {
	if *m == nil {
		*m = M{}
	}
	if _, found := (*m)[key]; !found {
		(*m)[key] = value
	}
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
