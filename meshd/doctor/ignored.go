package doctor

import (
	"strings"

	"github.com/meshd/meshd/meshd/report"
)

// This file reports settings of the user that have no effect on this machine, or another one than under Docker.

// UserRules returns the finding for the rules in DOCKER-USER that treat published ports differently. err is that of reading them.
func UserRules(chains report.UserChains, differing []string, err error) []Finding {
	const check = "DOCKER-USER"
	switch {
	case err != nil:
		return []Finding{Skip(check, err)}
	case len(differing) > 0:
		return []Finding{Fail(check, chains.Advice(), "these rules do not apply to published ports as under Docker: %s", Some(differing))}
	case len(chains) > 0:
		return []Finding{Pass(check, "none of its rules treats a published port in another way than under Docker")}
	}
	return nil
}

// TaskRules returns the finding for the rules in DOCKER-USER that treat the connections of tasks differently, or nil.
func TaskRules(differing []string) []Finding {
	if len(differing) == 0 {
		return nil
	}
	return []Finding{Fail(CheckTaskRules, report.AdviceForTasks(differing),
		"these rules in DOCKER-USER do not apply to the connections of tasks as under Docker: %s", Some(differing))}
}

// solveLimits is the advice for a kernel that lacks a controller of cgroups.
const solveLimits = "enable the controller in the kernel; " +
	"on a Raspberry Pi, add cgroup_enable=memory to /boot/firmware/cmdline.txt and reboot"

// IgnoredLimits returns the finding for services with limits of the kinds that the engine discards.
func IgnoredLimits(services, kinds []string) []Finding {
	if len(services) == 0 {
		return nil
	}
	return []Finding{Fail("limits", solveLimits, "the kernel cannot limit %s, so the engine ignores the limits of %s",
		strings.Join(kinds, " and "), Some(services))}
}

// engineWarnings passes on what "docker info" warns of.
func engineWarnings(info engineInfo) (out []Finding) {
	for _, w := range info.Warnings {
		first, _, _ := strings.Cut(strings.TrimPrefix(w, "WARNING: "), "\n")
		f := Pass(EngineWarning, "%s", first)
		if strings.Contains(first, "No memory limit") {
			f.Advice = solveLimits
		}
		out = append(out, f)
	}
	return out
}
