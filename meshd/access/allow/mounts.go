package allow

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// sockets are the paths for which a task with label.API gets a socket with its own role.
	sockets = "/var/run/docker.sock /run/docker.sock"
	// readOnly ends a granted path to which tasks must not write.
	readOnly = ":ro"
)

var (
	placeholder = regexp.MustCompile(`\{\{ *\.(Service\.(Name|ID)|Task\.(Slot|ID|Name)|Node\.(ID|Hostname)) *\}\}`)
	// An underscore after a part that varies could complete the name of another stack.
	plainPattern = regexp.MustCompile(`^[\w.-]*(\*[a-zA-Z0-9.*-]*)?$`)
)

// patternOf fills in a template, with "*" for what differs between tasks. It leaves conditions, functions and labels as they are, so
// the result is no plainPattern. No trial could show what they yield for every task.
func patternOf(text string, s *store.Service) string {
	return placeholder.ReplaceAllStringFunc(text, func(p string) string {
		return cmp.Or(map[string]string{"Service.Name": s.Spec.Name, "Task.Name": s.Spec.Name + ".*"}[strings.Trim(p, "{ .}")], "*")
	})
}

// meet reports whether one of two names or patterns matches the other.
func meet(a, b string) bool {
	ab, _ := path.Match(a, b) // an invalid pattern matches nothing
	ba, _ := path.Match(b, a)
	return ab || ba
}

func (c *check) mount(m mount.Mount, s *swarm.ContainerSpec) {
	switch m.Type {
	case mount.TypeTmpfs:
	case mount.TypeBind:
		c.oneOf("Mounts: Propagation", string(cmp.Or(m.BindOptions, &mount.BindOptions{}).Propagation), "private rprivate")
		c.bind(m, s)
	case mount.TypeVolume:
		if o := m.VolumeOptions; o != nil {
			c.labels(label.OnVolume, o.Labels, nil)
			c.oneOf("Mounts: volume driver", cmp.Or(o.DriverConfig, &mount.Driver{}).Name, "local")
		}
		if m.Source != "" {
			c.volume(m)
		}
	default:
		c.forAdmins("Mounts: type %.80q", m.Type)
	}
}

// bind compares the path as it is written. A task can make any name below a granted path a symbolic link, also one before "..".
func (c *check) bind(m mount.Mount, s *swarm.ContainerSpec) {
	source := strings.TrimSuffix(m.Source, "/")
	wanted := source
	if m.ReadOnly {
		wanted += readOnly
	}
	switch err := checkPath(cmp.Or(source, "/")); {
	case among(m.Source, sockets):
		if s.Labels[label.API] == "" {
			c.refuse("Mounts: %s needs the container label %s=viewer", m.Source, label.API)
		}
	case err != nil:
		c.refuse("Mounts: %v", err)
	case !slices.Contains(c.granted.Paths, source) && !slices.Contains(c.granted.Paths, wanted):
		c.ungranted("Mounts", "path", wanted)
	}
}

func (c *check) volume(m mount.Mount) {
	pattern := patternOf(m.Source, c.service)
	if !plainPattern.MatchString(pattern) {
		c.refuse("Mounts: volume %.80q: use only plain placeholders such as {{.Task.Slot}}, and no underscore after them", m.Source)
		return
	}
	if !c.ownsVolume(m) {
		c.refuse("Mounts: volume %.80q does not belong to stack %s: use a new name that begins with %[2]s_", m.Source, c.stack)
		return
	}
	if slices.ContainsFunc(containerOf(&c.before.TaskTemplate).Mounts, func(o mount.Mount) bool { return o.Source == m.Source && (m.ReadOnly || !o.ReadOnly) }) {
		return
	}
	for _, s := range c.v.Services() { // a privileged service may run what it finds in its volume
		for _, o := range containerOf(&s.Spec.TaskTemplate).Mounts {
			if s.ID == c.service.ID || o.Type != mount.TypeVolume || !meet(pattern, patternOf(o.Source, s)) {
				continue
			}
			if !c.owns(s) || !c.include(confinement(c.v, s), s.Spec.Name+", which shares a volume,") {
				c.forAdmins("Mounts: volume %.80q, which a service with other rights uses,", m.Source)
			}
		}
	}
}

// ownsVolume reports whether a volume is the stack's own, or free. That includes the backups under its name, which label.BackupKeep
// would remove.
func (c *check) ownsVolume(m mount.Mount) bool {
	var alone store.Service
	alone.Spec.Name, alone.Spec.TaskTemplate.ContainerSpec = c.service.Spec.Name, &swarm.ContainerSpec{Mounts: []mount.Mount{m}}
	name := owner.Mounted(&alone)[0]
	own := name == m.Source && c.stack != "" && owner.OfVolume(c.v, name) == c.stack || owner.CheckName(c.v, c.stack, name) == nil
	return own && !slices.ContainsFunc(c.v.RepositoriesOf(name), func(r *store.Repository) bool {
		s := c.v.ServiceByName(r.Service)
		return s != nil && !c.owns(s)
	})
}
