package firewall

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/shlex"

	"github.com/meshd/meshd/overlay/nft/table"
)

// The older variant of iptables keeps its rules separate from nftables, and only its own program can change
// them. Both variants decide about each packet.

// legacyTool is one of the program's names, and the kernel's list of its tables.
type legacyTool struct {
	name   string
	tables string
	family nftables.TableFamily
}

func legacyTools() []legacyTool {
	return []legacyTool{
		{"iptables-legacy", "/proc/thread-self/net/ip_tables_names", nftables.TableFamilyIPv4},
		{"ip6tables-legacy", "/proc/thread-self/net/ip6_tables_names", nftables.TableFamilyIPv6},
	}
}

// toolFor returns the program that manages a chain of iptables.
func toolFor(o Opening) legacyTool {
	if o.Tool == "" && o.Family == table.IPv6 {
		return legacyTool{name: "ip6tables-nft"}
	}
	return legacyTool{name: cmp.Or(o.Tool, "iptables-nft")}
}

// program returns the name under which the host has the program. Distributions with only one variant call it iptables.
func (l legacyTool) program() string {
	if _, err := exec.LookPath(l.name); err == nil {
		return l.name
	}
	name, _, _ := strings.Cut(l.name, "-")
	return name
}

func (l legacyTool) run(args ...string) (string, error) { return execute(l.program(), "", args...) }

// restore applies changes in the format of iptables-restore(8).
func (l legacyTool) restore(changes string) error {
	_, err := execute(l.program()+"-restore", changes, "--noflush")
	return err
}

func execute(name, input string, args ...string) (string, error) {
	cmd := exec.Command(name, append([]string{"-w", "5"}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && len(exit.Stderr) > 0 {
		err = errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return string(out), nil
}

// addLegacy adds the chains of iptables-legacy, if there are any.
func (f Defaults) addLegacy() error {
	return eachLegacy(func(l legacyTool, rules ruleset, bases map[string]baseChain) {
		f.inspectUserChain(rules, l.opening(inputChain))
		f.inspect(rules, bases, false, l.opening)
	})
}

func eachLegacy(visit func(legacyTool, ruleset, map[string]baseChain)) error {
	return eachLegacyTable(func(l legacyTool) error {
		text, err := l.run("-S")
		if err != nil {
			return err
		}
		rules, bases := parseLegacy(text)
		visit(l, rules, bases)
		return nil
	})
}

// eachLegacyTable calls visit for the tools with a filter table, until it returns an error.
func eachLegacyTable(visit func(legacyTool) error) error {
	for _, l := range legacyTools() {
		tables, err := os.ReadFile(l.tables)
		if err != nil || !slices.Contains(strings.Fields(string(tables)), filterTable) {
			continue // the kernel or this namespace has no such tables
		}
		if err := visit(l); err != nil {
			return err
		}
	}
	return nil
}

func (l legacyTool) opening(chain string) Opening {
	return Opening{Tool: l.name, Family: l.family, Table: filterTable, Chain: chain}
}

// parseLegacy reads what "iptables -S" prints.
func parseLegacy(text string) (ruleset, map[string]baseChain) {
	return parseLegacyWith(text, parseLegacyRule)
}

func parseLegacyWith(text string, summarise func(words []string) step) (ruleset, map[string]baseChain) {
	rules, bases := ruleset{}, map[string]baseChain{}
	passes := map[string]Passes{"INPUT": PassesMarked, forwardChain: PassesForwarded, "OUTPUT": PassesSent}
	for line := range strings.Lines(text) {
		words, err := shlex.Split(line)
		if err != nil || len(words) < 2 {
			continue
		}
		switch chain := words[1]; words[0] {
		case "-P":
			rules[chain] = nil
			if p, ok := passes[chain]; ok && len(words) > 2 {
				bases[chain] = baseChain{p, words[2] == "DROP"}
			}
		case "-N":
			rules[chain] = nil
		case "-A":
			rules[chain] = append(rules[chain], summarise(words[2:]))
		}
	}
	return rules, bases
}

func parseLegacyRule(words []string) (s step) {
	if comment := slices.Index(words, "--comment"); comment > 1 && comment+1 < len(words) && words[comment+1] == table.Prefix {
		s.ours = openingRule(strings.Join(words[:comment-2], " "))
	}
	s.callsUser = slices.Contains(words, callComment)
	for i := 0; i < len(words); i++ {
		switch words[i] {
		case "-i", "-o":
			s.byDevice = true
			i++
		case "!":
		case "-m":
			if i++; i < len(words) && words[i] != "comment" {
				s.some = true
			}
		case "--comment":
			i++
		case "-j", "-g":
			if i+1 == len(words) {
				return s
			}
			target := words[i+1]
			if s.verdict = targetVerdict(target); s.verdict == passesOn && !changesOnly(target) {
				s.verdict, s.calls = calls, target
			}
			return s // what follows are options of the target
		default:
			s.some = true
		}
	}
	return s
}

// changesOnly reports whether a target changes or logs packets. All other names are those of chains.
func changesOnly(name string) bool {
	return slices.Contains([]string{
		"AUDIT", "CHECKSUM", "CLASSIFY", "CONNMARK", "CONNSECMARK", "CT", "DSCP", "ECN", "HL", "HMARK", "IDLETIMER", "LED", "LOG", "MARK", "NFLOG",
		"NOTRACK", "RATEEST", "SECMARK", "SET", "SYNPROXY", "TCPMSS", "TCPOPTSTRIP", "TEE", "TOS", "TPROXY", "TRACE", "TTL", "ULOG",
	}, name)
}

// putLegacy is PutOpening for iptables-legacy.
func putLegacy(o Opening, p Passes) error {
	l := toolFor(o)
	text, err := l.run("-S")
	if err != nil {
		return err
	}
	rules, bases := parseLegacy(text)
	for _, s := range rules[o.Chain] {
		if s.ours != "" {
			if _, err := l.run(append([]string{"-D", o.Chain}, s.ours.args()...)...); err != nil {
				return err
			}
		}
	}
	n, drops := rules.dropsAt(o.Chain, bases)
	if p == 0 || !drops {
		return nil
	}
	for i, want := range p.rules() {
		if _, err := l.run(append([]string{"-I", o.Chain, strconv.Itoa(n + i + 1)}, want.args()...)...); err != nil {
			return err
		}
	}
	return nil
}

// errLegacy means that iptables-legacy has rules, whose changes nftables does not count.
var errLegacy = errors.New("iptables-legacy has rules")

// Generation returns a number that changes with the rules in this network namespace. As long as it stays the same,
// nothing has to be read again. It costs one request, while a host can have many rules. It returns an error if the
// number does not cover all rules.
func Generation() (uint32, error) {
	if err := eachLegacyTable(func(legacyTool) error { return errLegacy }); err != nil {
		return 0, err
	}
	return table.Generation()
}
