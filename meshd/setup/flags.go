package setup

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/host/ports"
)

// flagsFile holds meshd's flags in the variable MESHD_FLAGS. The unit meshd.service reads it.
const flagsFile = "/etc/default/meshd"

const flagBeside = "--beside-swarm"

// flagsLine matches a simple assignment to MESHD_FLAGS. The last assignment wins.
var flagsLine = regexp.MustCompile(`(?m)^[ \t]*MESHD_FLAGS=("[^"'\\\n]*"|'[^"'\\\n]*'|[^"'\\\n]*)[ \t]*$`)

// anyFlags matches the start of any assignment to MESHD_FLAGS, including those that flagsLine cannot parse.
var anyFlags = regexp.MustCompile(`(?m)^[ \t]*MESHD_FLAGS[ \t]*=`)

// Flags are meshd's flags, as in flagsFile.
type Flags []string

// ReadFlags returns the flags of this machine's meshd. It returns none if there is no file.
func ReadFlags() (Flags, error) {
	text, err := readFlagsFile()
	return parseFlags(text), err
}

func readFlagsFile() ([]byte, error) {
	text, err := os.ReadFile(flagsFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

func parseFlags(text []byte) Flags {
	lines := flagsLine.FindAllSubmatch(text, -1)
	if len(lines) == 0 {
		return nil
	}
	return strings.Fields(strings.Trim(string(lines[len(lines)-1][1]), `"'`))
}

// value returns the value of a flag, or "" if it is not set. Flags may have one or two dashes, as in package flag.
func (f Flags) value(name string) string {
	out := ""
	for i, word := range f {
		given, value, assigned := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(word, "-"), "-"), "=")
		switch {
		case given != name || !strings.HasPrefix(word, "-"):
		case assigned:
			out = value
		case i+1 < len(f):
			out = f[i+1]
		}
	}
	return out
}

// BesideSwarm reports whether meshd is configured to run alongside a Docker swarm.
func (f Flags) BesideSwarm() bool {
	on, err := strconv.ParseBool(f.value("beside-swarm"))
	return on && err == nil || slices.Contains(f, flagBeside) || slices.Contains(f, flagBeside[1:])
}

// Ports returns the ports of a node with these flags.
func (f Flags) Ports() ports.Ports {
	p := ports.Default()
	if f.BesideSwarm() {
		p = ports.BesideSwarm()
	}
	for name, port := range map[string]*uint16{"gossip-port": &p.Gossip, "data-path-port": &p.DataPath, "wireguard-port": &p.WireGuard} {
		if n, err := strconv.ParseUint(f.value(name), 10, 16); err == nil {
			*port = uint16(n)
		}
	}
	p.Given = ports.Given{Gossip: f.value("gossip-port") != "", DataPath: f.value("data-path-port") != "", WireGuard: f.value("wireguard-port") != ""}
	return p
}

// besideSwarm returns the step that adds --beside-swarm to flagsFile, whose current content is before.
func besideSwarm(before []byte) (Step, error) {
	text := string(before)
	lines := flagsLine.FindAllStringSubmatchIndex(text, -1)
	if len(lines) != len(anyFlags.FindAllString(text, -1)) { // for example, a multi-line value
		return Step{}, errors.New("add " + flagBeside + " to MESHD_FLAGS in " + flagsFile + " by hand, restart meshd, and run setup again")
	}
	if len(lines) == 0 {
		if text != "" && !strings.HasSuffix(text, "\n") {
			text += "\n"
		}
		text += `MESHD_FLAGS="` + flagBeside + "\"\n"
	} else {
		at := lines[len(lines)-1]
		begin, end := at[2], at[3]
		flags := append(parseFlags(before), flagBeside)
		text = text[:begin] + `"` + strings.Join(flags, " ") + `"` + text[end:]
	}
	restart := [][]string{{"systemctl", "try-restart", "meshd.service"}}
	return Step{
		Title: "add " + flagBeside + " to MESHD_FLAGS in " + flagsFile + ": meshd works beside the Docker swarm, on other ports",
		Files: []File{{Path: flagsFile, Content: text}}, Run: restart, Undo: restart,
	}, nil
}
