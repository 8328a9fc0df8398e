package translate

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// taskTemplate matches the templates of Swarm. Other text in braces is meant for the program.
var taskTemplate = regexp.MustCompile(`\{\{[^}]*\.(Task\.(ID|Name|Slot)|Node\.(ID|Hostname|Platform)|Service\.(ID|Name|Labels))\b`)

// restart keeps services that finish from running again. Unlike in Compose, a server without the key is restarted, since nodes reboot.
func (s *service) restart() {
	d, never := s.deploy(), s.Restart == types.RestartPolicyNo
	if never {
		s.Restart = ""
	}
	awaited := map[string]bool{}
	for _, other := range s.p.AllServices() {
		awaited[other.DependsOn[s.Name].Condition] = true
	}
	serves := len(s.Ports)+len(s.Expose) > 0 || awaited[types.ServiceConditionHealthy] || s.HealthCheck != nil && !s.HealthCheck.Disable ||
		d.Labels[label.HTTPHost] != "" || s.runsServer()
	ownProgram := s.Build != nil || len(s.Command)+len(s.Entrypoint) > 0
	switch {
	case s.Restart != "" || d.RestartPolicy != nil || strings.HasSuffix(d.Mode, "-job") || d.Labels[label.Once] != "":
	case awaited[types.ServiceConditionCompletedSuccessfully]:
		add(&d.Labels, label.Once, "true")
	case never && serves: // a deploy must not wait for its end
		d.RestartPolicy = &types.RestartPolicy{Condition: "none"}
	case never:
		add(&d.Labels, label.Once, "true")
		s.note("restart", "the service runs once for each version, and a deploy waits for its end: remove the key if it is a server")
	case !serves && (ownProgram || !awaited[types.ServiceConditionStarted]):
		s.Restart = types.RestartPolicyOnFailure
		s.note("restart", "is not set, so the service stays stopped if it exits with status 0: for a server, write restart: always")
	}
}

// runsServer reports whether the image exposes ports, and the service runs the image's own command, at most with further arguments.
func (s *service) runsServer() bool {
	server := s.p.known.Images[s.Name].Server
	options := len(s.Command) == 0 || strings.HasPrefix(s.Command[0], "-")
	return server != nil && s.Entrypoint == nil && (options || len(server) > 0 && slices.Equal(server, s.Command[:min(len(server), len(s.Command))]))
}

// trustHealth ends the update of a single replica when its health check passes. Updates that are configured or judged by their requests
// keep their time.
func (s *service) trustHealth(spec *swarm.ServiceSpec) {
	checked := s.p.known.Images[s.Name].Checked
	if h := spec.TaskTemplate.ContainerSpec.Healthcheck; h != nil && len(h.Test) > 0 {
		checked = len(h.Test) > 1
	}
	if checked && s.single() && spec.UpdateConfig == nil && spec.Labels[label.HTTPHost]+spec.Labels[label.Protocol] == "" {
		spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Monitor: time.Millisecond}
	}
}

// identity marks the tasks as those of a project, and gives them host names that outlast them. RabbitMQ files its data under that name.
func (s *service) identity() {
	for key, value := range map[string]string{label.Compose: s.Name, label.ContainerName: s.ContainerName, label.Expose: strings.Join(s.Expose, ",")} {
		if value != "" {
			s.Labels = s.Labels.Add(key, value)
		}
	}
	if s.ContainerName == "" && s.single() {
		s.ContainerName = label.ContainerNameOf(s.Labels, s.p.Name, 1)
	}
	if s.Hostname == "" && s.NetworkMode != "host" && s.Uts != "host" {
		s.Hostname = cmp.Or(s.p.known.Hostnames[s.Name], Hostname(s.p.Name, s.Name))
	}
}

// Hostname returns the template for the default host names of a service. It must never change.
func Hostname(project, service string) string {
	const room = 63 - len("-") - 25 // the slot of a global service is the ID of its node
	return fmt.Sprintf("%.*s-%s", room, strings.NewReplacer("_", "-", ".", "-").Replace(project+"-"+service), Slot)
}

// process translates how the program of a service runs.
func (s *service) process() {
	if s.Entrypoint != nil && len(s.Entrypoint) == 0 {
		s.Entrypoint = types.ShellCommand{""} // the engine's way to drop that of the image
	}
	if s.HealthCheck != nil && s.HealthCheck.Disable {
		s.HealthCheck.Test = nil
	}
	if s.DomainName != "" && !strings.Contains(s.Labels[label.Privileged], "uts") {
		add(&s.Sysctls, "kernel.domainname", s.DomainName)
		s.note("domainname", "is not in /etc/hosts: if the program needs its full name, write it in hostname")
	}
	s.DomainName, s.Attach = "", nil
	keepBraces(s.Environment)
	for _, step := range s.PreStart {
		keepBraces(step.Environment)
	}
}

// keepBraces keeps nodes from expanding values as templates.
func keepBraces(environment types.MappingWithEquals) {
	for name, value := range environment {
		if value != nil && !taskTemplate.MatchString(*value) {
			environment[name] = new(strings.ReplaceAll(*value, "{{", `{{"{{"}}`))
		}
	}
}

// resources translates limits and file systems in memory.
func (s *service) resources() {
	const defaultPeriod = 100_000 // microseconds
	if s.CPUQuota > 0 && s.CPUS == 0 {
		s.CPUS = float32(s.CPUQuota*1000/cmp.Or(s.CPUPeriod, defaultPeriod)) / 1000
	}
	for i, entry := range s.Tmpfs {
		target, text, _ := strings.Cut(entry, ":")
		options := strings.Split(text, ",")
		kept := slices.DeleteFunc(slices.Clone(options), func(o string) bool { return strings.HasPrefix(o, "uid=") || strings.HasPrefix(o, "gid=") })
		if len(kept) < len(options) {
			s.note(fmt.Sprint("tmpfs.", i), "uid and gid have no effect: %s gets the mode 1777, so that the user can write to it", target)
			s.Tmpfs[i] = target + ":" + strings.Join(append(kept, "mode=1777"), ",")
		}
	}
	if s.ShmSize > 0 && !s.mounted("/dev/shm") && !strings.Contains(s.Labels[label.Privileged], "ipc") {
		s.Tmpfs = append(s.Tmpfs, fmt.Sprintf("/dev/shm:size=%d,mode=1777", s.ShmSize))
	}
	s.CPUQuota, s.CPUPeriod, s.ShmSize = 0, 0, 0
}
