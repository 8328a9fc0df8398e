package allow

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/store"
)

// maxRefusals limits the reasons that an error gives for one object, and maxNeeds the flags of its command.
const maxRefusals, maxNeeds = 10, 500

// need is a refusal that a flag of "meshctl access grant" lifts.
type need struct{ text, flag, value string }

func (c *check) refuse(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); len(c.refusals) < maxRefusals && !slices.Contains(c.refusals, text) {
		c.refusals = append(c.refusals, text)
	}
}

func (c *check) forAdmins(format string, args ...any) {
	c.refuse("%s needs the role admin", fmt.Sprintf(format, args...))
}

func (c *check) lacks(flag, value string) bool {
	return slices.ContainsFunc(c.needs, func(n need) bool { return n.flag == flag && n.value == value })
}

func (c *check) ask(n need) {
	if len(c.needs) < maxNeeds && !c.lacks(n.flag, n.value) {
		c.needs = append(c.needs, n)
	}
}

// ungranted refuses the value of a field that a flag would allow.
func (c *check) ungranted(field, flag, value string) {
	c.ask(need{fmt.Sprintf("%s: %s %q is not granted", field, flag, value), flag, value})
}

// include adds the needs of the check of something else, and reports whether grants are all that it lacks.
func (c *check) include(other *check, name string) bool {
	for _, n := range other.needs {
		c.ask(need{n.text + ", and " + name + " has it", n.flag, n.value})
	}
	return len(other.refusals) == 0
}

func (c *check) passed() bool { return len(c.refusals)+len(c.needs) == 0 }

var shellWord = regexp.MustCompile(`^[\w./:-]+$`)

// quote keeps the text of a deployer from becoming a command in an admin's shell.
func quote(text string) string {
	if shellWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// explain returns the reasons of a check that has failed, and a sentence with the command for an admin, or "" if no grant helps. The
// command leaves out what the manager would refuse, so that it works.
func (c *check) explain() (reasons []string, advice string) {
	if reasons = slices.Sorted(slices.Values(c.refusals)); len(c.needs) == 0 {
		return reasons, ""
	}
	var flags []string
	others, paths := othersOf(c.v, c.stack), slices.Clone(c.granted.Paths)
	for _, n := range c.needs {
		switch wider := Widest(n.value); {
		case wider != n.value && c.lacks(n.flag, wider): // it would replace that one
		case n.flag == "host" && others.host(n.value) != "", n.flag == "port" && others.port(n.value, true) != "":
			reasons = append(reasons, n.text+", and is taken outside of the stack: choose another")
		case n.flag == "path" && nested(n.value, slices.Concat(paths, others.paths)) != "":
			reasons = append(reasons, n.text+", and lies above or below another mounted path: choose another")
		default:
			if n.flag == "path" {
				paths = append(paths, n.value)
			}
			if flags = append(flags, "--"+n.flag+" "+quote(n.value)); len(flags) <= maxRefusals {
				reasons = append(reasons, n.text)
			}
		}
	}
	if slices.Sort(flags); len(flags) > 0 && c.stack != "" {
		advice = "An admin grants that with: meshctl access grant " + quote(c.stack) + " " + strings.Join(flags, " ")
	}
	return slices.Sorted(slices.Values(reasons)), advice
}

// Widest returns a granted path or port without its limit to reading or to loopback.
func Widest(value string) string {
	return strings.TrimPrefix(strings.TrimSuffix(value, readOnly), store.OnLoopback)
}

func (c *check) result(subject string) error {
	if c.passed() {
		return nil
	}
	reasons, advice := c.explain()
	return errdefs.ErrPermissionDenied.WithMessage(strings.TrimSuffix(subject+": "+strings.Join(reasons, "; ")+". "+advice, ". "))
}
