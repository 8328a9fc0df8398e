package compose

import (
	"cmp"
	"io/fs"
	"maps"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// mountDetails lists the volume options that Docker's loader accepts but drops, by type.
var mountDetails = map[string]string{"tmpfs": "mode", "bind": "recursive", "volume": "labels"}

// hasDetails reports whether a service's volumes use any of these options.
func hasDetails(service map[string]any) (found bool) {
	_ = eachMap(service["volumes"], func(v map[string]any) error { // the function returns no error
		for kind, key := range mountDetails {
			found = found || mapAt(v, kind)[key] != nil
		}
		return nil
	})
	return found
}

// removeDetails removes options of ports and volumes that Swarm supports but version 3.x does
// not. addDetails sets them later.
func removeDetails(service map[string]any) {
	_ = eachMap(service["ports"], func(port map[string]any) error { // the function returns no error
		delete(port, "name")
		return nil
	})
	_ = eachMap(service["volumes"], func(v map[string]any) error {
		for kind, key := range mountDetails {
			delete(mapAt(v, kind), key)
		}
		delete(v, "image")
		return nil
	})
}

// addDetails sets these options in the mounts and ports created by Docker's command.
func addDetails(s types.ServiceConfig, spec *swarm.ServiceSpec) {
	mounts := spec.TaskTemplate.ContainerSpec.Mounts
	for _, v := range s.Volumes {
		for i := range mounts {
			if mounts[i].Target == v.Target {
				addMountOptions(v, &mounts[i])
			}
		}
	}
	if spec.EndpointSpec == nil {
		return
	}
	for _, p := range s.Ports {
		for i := range spec.EndpointSpec.Ports {
			port := &spec.EndpointSpec.Ports[i]
			published, _ := strconv.ParseUint(p.Published, 10, 32) // convertService rejects other values
			if p.Name != "" && port.TargetPort == p.Target && port.PublishedPort == uint32(published) && cmp.Or(string(port.Protocol), "tcp") == cmp.Or(p.Protocol, "tcp") {
				port.Name = p.Name
			}
		}
	}
}

func addMountOptions(v types.ServiceVolumeConfig, m *mount.Mount) {
	if v.Tmpfs != nil && m.TmpfsOptions != nil {
		m.TmpfsOptions.Mode = fs.FileMode(v.Tmpfs.Mode)
	}
	if v.Volume != nil && m.VolumeOptions != nil && len(v.Volume.Labels) > 0 {
		labels := maps.Clone(map[string]string(v.Volume.Labels))
		maps.Copy(labels, m.VolumeOptions.Labels)
		m.VolumeOptions.Labels = labels
	}
	if v.Image != nil && v.Image.SubPath != "" {
		m.ImageOptions = &mount.ImageOptions{Subpath: v.Image.SubPath}
	}
	if v.Bind == nil || v.Bind.Recursive == "" {
		return
	}
	if m.BindOptions == nil {
		m.BindOptions = &mount.BindOptions{}
	}
	switch v.Bind.Recursive { // like docker's --mount bind-recursive
	case "disabled":
		m.BindOptions.NonRecursive = true
	case "writable":
		m.BindOptions.ReadOnlyNonRecursive = true
	case "readonly":
		m.BindOptions.ReadOnlyForceRecursive = true
	}
}
