package placement

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Permitted reports whether the node allows the privileges that the tasks request.
func (r Rules) Permitted(n *store.Node) bool {
	return !r.Privileged || label.IsOn(n.Description.Engine.Labels[label.AllowPrivileged])
}

// Device is a device of the node that is passed to a container.
type Device struct {
	Host, Container string
	// Access consists of r (read), w (write) and m (mknod).
	Access string
}

// Power holds the privileges that the labels of a container request.
type Power struct {
	Privileged bool
	Devices    []Device
	// Requests are the devices that the engine finds, such as GPUs.
	Requests []container.DeviceRequest
	// Namespaces maps the namespaces that the container shares with its node to "host".
	Namespaces map[string]string
	// EngineSocket is set if a mount of /var/run/docker.sock should be the engine's own
	// socket.
	EngineSocket bool
}

// Any reports whether the task needs a node that allows privileged tasks.
func (p Power) Any() bool {
	return p.Privileged || len(p.Devices)+len(p.Requests)+len(p.Namespaces) > 0
}

// PowerOf parses the labels of a container. Errors name the label.
func PowerOf(c *swarm.ContainerSpec) (Power, error) {
	var p Power
	if c == nil {
		return p, nil
	}
	var err error
	if err = p.parsePrivileged(c.Labels); err != nil {
		return p, err
	}
	if p.EngineSocket, err = boolLabel(c, label.EngineSocket); err != nil {
		return p, err
	}
	if err = p.checkViewer(c); err != nil {
		return p, err
	}
	v, ok := c.Labels[label.Devices]
	if !ok {
		return p, nil
	}
	for text := range strings.SplitSeq(v, ",") {
		if err := p.addDevice(strings.TrimSpace(text)); err != nil {
			return p, fmt.Errorf("container label %s: %w", label.Devices, err)
		}
	}
	return p, nil
}

// namespaces lists those that a container can share with its node.
var namespaces = []string{"cgroup", "ipc", "pid", "userns", "uts"}

func (p *Power) parsePrivileged(labels map[string]string) (err error) {
	value, found := labels[label.Privileged]
	if !found {
		return nil
	}
	for item := range strings.SplitSeq(value, ",") {
		if slices.Contains(namespaces, item) {
			if p.Namespaces == nil {
				p.Namespaces = map[string]string{}
			}
			p.Namespaces[item] = "host"
		} else if p.Privileged, err = label.ParseSwitch(item); err != nil {
			return fmt.Errorf("container label %s: %q is neither true nor false, nor one of %s", label.Privileged, item, strings.Join(namespaces, ", "))
		}
	}
	return nil
}

// cdiName matches names of the Container Device Interface, such as nvidia.com/gpu=all.
var cdiName = regexp.MustCompile(`^[a-zA-Z][\w.-]*/[\w.-]+=[\w.:-]+$`)

func (p *Power) addDevice(text string) error {
	switch {
	case cdiName.MatchString(text):
		p.Requests = append(p.Requests, container.DeviceRequest{Driver: "cdi", DeviceIDs: []string{text}})
		return nil
	case strings.HasPrefix(text, "gpu"):
		r, err := parseGPUs(text)
		p.Requests = append(p.Requests, r)
		return err
	}
	d, err := parseDevice(text)
	p.Devices = append(p.Devices, d)
	return err
}

// parseGPUs parses a request such as "gpus=2 driver=nvidia".
func parseGPUs(text string) (container.DeviceRequest, error) {
	r := container.DeviceRequest{Options: map[string]string{}}
	var capabilities []string
	for field := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(field, "=")
		switch count, _ := strconv.Atoi(value); {
		case field == "gpus=all":
			r.Count = -1
		case key == "gpus" && count > 0:
			r.Count = count
		case key == "gpu" && value != "":
			r.DeviceIDs = append(r.DeviceIDs, value)
		case key == "driver":
			r.Driver = value
		case key == "capability":
			capabilities = append(capabilities, value)
		case key == "option":
			name, setting, _ := strings.Cut(value, "=")
			r.Options[name] = setting
		default:
			return r, fmt.Errorf("%q is not gpus=all, gpus=COUNT, gpu=ID, driver=NAME, capability=NAME or option=NAME=VALUE", field)
		}
	}
	if capabilities == nil {
		capabilities = []string{"gpu"}
	}
	r.Capabilities = [][]string{capabilities}
	return r, nil
}

// boolLabel parses a boolean label. It returns false if the label is missing.
func boolLabel(c *swarm.ContainerSpec, key string) (bool, error) {
	v, ok := c.Labels[key]
	if !ok {
		return false, nil
	}
	on, err := label.ParseSwitch(v)
	if err != nil {
		return false, fmt.Errorf("container label %s: %q is neither true nor false", key, v)
	}
	return on, nil
}

// parseDevice parses HOST[:CONTAINER[:ACCESS]], the format of docker run --device.
func parseDevice(text string) (Device, error) {
	fields := strings.Split(text, ":")
	d := Device{Host: fields[0], Container: fields[0], Access: "rwm"}
	if len(fields) > 1 {
		d.Container = fields[1]
	}
	if len(fields) > 2 {
		d.Access = fields[2]
	}
	switch {
	case len(fields) > 3, !path.IsAbs(d.Host), !path.IsAbs(d.Container):
		return d, fmt.Errorf("%q is not HOST-PATH[:CONTAINER-PATH[:rwm]]", text)
	case d.Access == "" || strings.Trim(d.Access, "rwm") != "":
		return d, fmt.Errorf("%q: access %q must consist of r, w and m", text, d.Access)
	}
	return d, nil
}
