package translate

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

const needsConsent = "the service runs only on nodes whose meshd has --allow-privileged"

// privileges turns access to the node into labels.
func (s *service) privileges() {
	var granted, devices []string
	if s.Privileged {
		s.note("privileged", needsConsent)
		granted = append(granted, "true")
	}
	namespaces := map[string]*string{"pid": &s.Pid, "ipc": &s.Ipc, "uts": &s.Uts, "cgroup": &s.Cgroup, "userns_mode": &s.UserNSMode}
	for _, key := range sorted(namespaces) {
		switch mode := *namespaces[key]; mode {
		case "", "private", "shareable":
		case "host":
			s.note(key, needsConsent)
			granted = append(granted, strings.TrimSuffix(key, "_mode"))
		default:
			s.refuse(key, "%q is not supported: a task has a namespace of its own, or that of the host", mode)
		}
		*namespaces[key] = ""
	}
	if len(s.Devices) > 0 {
		s.note("devices", needsConsent)
	}
	for _, d := range s.Devices {
		if path.IsAbs(d.Source) { // otherwise it is a name of the Container Device Interface
			d.Source += ":" + cmp.Or(d.Target, d.Source) + ":" + cmp.Or(d.Permissions, "rwm")
		}
		devices = append(devices, d.Source)
	}
	extend(&s.Labels, label.Privileged, granted)
	extend(&s.Labels, label.Devices, append(devices, s.gpus()...))
	s.Privileged, s.Devices, s.Gpus, s.Runtime = false, nil, nil, ""
}

// gpus returns the items of label.Devices for all three ways to ask for GPUs.
func (s *service) gpus() []string {
	for i, r := range s.Gpus {
		if !slices.Contains(r.Capabilities, "gpu") {
			s.Gpus[i].Capabilities = append(r.Capabilities, "gpu")
		}
	}
	items := s.requests("gpus", s.Gpus...)
	if reserved := s.deploy().Resources.Reservations; reserved != nil {
		items = append(items, s.requests("deploy.resources.reservations.devices", reserved.Devices...)...)
		reserved.Devices = nil
	}
	switch {
	case s.Runtime == "nvidia" && len(items) == 0:
		r := types.DeviceRequest{Driver: "nvidia"}
		if visible := s.Environment["NVIDIA_VISIBLE_DEVICES"]; visible != nil {
			r.IDs = strings.Split(cmp.Or(*visible, "void"), ",")
		}
		return s.requests("runtime", r)
	case s.Runtime != "" && s.Runtime != "runc" && s.Runtime != "nvidia":
		s.refuse("runtime", "tasks use the default runtime of their node: make %q the default on some nodes, and use a constraint instead", s.Runtime)
	}
	return items
}

func (s *service) requests(key string, all ...types.DeviceRequest) (items []string) {
	for _, r := range all {
		s.note(key, needsConsent)
		if r.Driver == "cdi" && len(r.IDs) > 0 {
			items = append(items, r.IDs...)
			continue
		}
		item := "gpus=all"
		if len(r.IDs) > 0 {
			item = "gpu=" + strings.Join(r.IDs, " gpu=")
		} else if r.Count > 0 {
			item = fmt.Sprint("gpus=", r.Count)
		}
		if r.Driver != "" {
			item += " driver=" + r.Driver
		}
		for _, c := range r.Capabilities {
			item += " capability=" + c
		}
		for _, name := range sorted(r.Options) {
			item += " option=" + name + "=" + r.Options[name]
		}
		items = append(items, item)
	}
	return items
}

// security translates the options of SELinux. The conversion of stacks knows or refuses the other entries of security_opt.
func (s *service) security() {
	var context swarm.SELinuxContext
	parts := map[string]*string{"user": &context.User, "role": &context.Role, "type": &context.Type, "level": &context.Level}
	s.SecurityOpt = slices.DeleteFunc(s.SecurityOpt, func(option string) bool {
		kind, rest, _ := strings.Cut(strings.Replace(option, "=", ":", 1), ":")
		switch part, value, _ := strings.Cut(rest, ":"); {
		case kind == "label" && part == "disable":
			context.Disable = true
		case kind == "label" && parts[part] != nil:
			*parts[part] = value
		default:
			return kind == "apparmor" && rest == "docker-default"
		}
		return true
	})
	if context != (swarm.SELinuxContext{}) {
		s.selinux = &context
	}
}
