package translate

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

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
		d.Labels[label.HTTPHost] != ""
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
