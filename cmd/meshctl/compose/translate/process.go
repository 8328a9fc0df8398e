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

// process translates how the program of a service runs.
func (s *service) process() {
	if s.Restart == types.RestartPolicyNo {
		if d := s.deploy(); d.RestartPolicy == nil && !strings.HasSuffix(d.Mode, "-job") {
			add(&d.Labels, label.Once, "true")
		}
		s.Restart = ""
	}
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
