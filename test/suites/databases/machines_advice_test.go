package databases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/report"
)

// The operator follows an advice when it has stood for reactionTime, and again after each retryTime.
const reactionTime, retryTime = 3 * time.Second, 15 * time.Second

// advice is a command, and the machine on which to run it.
type advice struct{ machine, command string }

var (
	// advisedCommand matches a command in backticks or, as doctor prints it, at the end of a clause.
	advisedCommand = regexp.MustCompile("`((?:meshctl|docker|kill) [^`]+)`|: ((?:meshctl|docker|kill) [^;`]+)")
	// lookup matches commands that change nothing.
	lookup = regexp.MustCompile(`^\w+ (\w+ )?(doctor|ls|ps|logs|inspect|info|df|check|explain|join-token)\b`)
	// lastResort matches advice to give up the data or the other managers, which no change of the drill calls for.
	lastResort = regexp.MustCompile(`(?i)an empty volume|may be OLD|--force-new-cluster`)
	// place matches the words that say where to run a command.
	place = regexp.MustCompile(`(?i)\bon (?:node |the machine at )?(node\d|[\d.]+\d),`)
	// doctorsAdvice matches the advice below a problem.
	doctorsAdvice = regexp.MustCompile(`(?mi)^ +problem .*\n +-> (.*)`)
	nameOrAddress = regexp.MustCompile(`node\d|[\d.]+\d`)
)

// named returns the machines whose names or addresses are in a text.
func (m *machines) named(text string) (names []string) {
	words := nameOrAddress.FindAllString(text, -1)
	for name, n := range m.nodes {
		if slices.Contains(words, name) || slices.Contains(words, n.Address) {
			names = append(names, name)
		}
	}
	return names
}

// problems returns what `meshctl problem ls` lists on the first manager that has a leader.
func (m *machines) problems(ctx context.Context) (list report.Problems, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	lists, errs := make([]report.Problems, len(m.managers)), make([]error, len(m.managers))
	var asking sync.WaitGroup
	for i, manager := range m.managers {
		asking.Go(func() {
			if lists[i], errs[i] = m.problemsAt(ctx, manager); errs[i] == nil {
				cancel()
			}
		})
	}
	asking.Wait()
	first := max(0, slices.Index(errs, nil))
	list, err = lists[first], errs[first]
	for _, p := range list {
		if !slices.ContainsFunc(m.reported, func(o report.OpenProblem) bool { return o.Reason == p.Reason && o.Advice == p.Advice }) {
			m.reported = append(m.reported, p)
			if p.Severity != "note" || p.Subject.Kind != "cluster" {
				m.logf("  %s %s: %s -> %s", p.Severity, p.Reason, p.Cause, p.Advice)
			}
		}
	}
	return list, err
}

func (d *drill) problemsAt(ctx context.Context, manager string) (list report.Problems, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://meshd"+report.ListProblems.Path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := d.lab.MeshdHTTP(manager).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&list); err != nil {
		return nil, fmt.Errorf("list the problems on %s: %s: %w", manager, resp.Status, err)
	}
	if len(list) > 0 && list[0].Reason == report.ReasonNoLeader {
		return list[:1], errors.New(list[0].Cause)
	}
	return list, nil
}

// followAdvice runs the commands that the problems advise, and those of doctor where they refer to it or no manager leads.
func (m *machines) followAdvice(list report.Problems, hasLeader bool) {
	var all []advice
	examine := nodes
	if hasLeader {
		examine = nil
		for _, p := range list {
			if strings.Contains(p.Advice, "`meshctl doctor` there") && m.ids[p.Subject.Name] == p.Subject.ID {
				examine = append(examine, p.Subject.Name)
			}
			if p.Severity != "note" || p.Subject.Kind != "cluster" { // such as that more managers would be safer
				all = append(all, m.read(p.Advice, nodes[0], p.Subject)...)
			}
		}
	}
	if len(examine) > 0 && m.isDue(advice{command: "meshctl doctor"}) {
		all = append(all, m.askDoctors(examine)...)
	}
	var terminals sync.WaitGroup // a command may wait for that on another machine
	busy := map[string]bool{}
	for _, a := range all {
		if !busy[a.machine] && m.isDue(a) {
			busy[a.machine] = true
			terminals.Go(func() {
				out, err := m.run(a.machine, a.command)
				if err != nil && strings.Contains(out, "add --yes") { // on a terminal, it would have asked
					out, err = m.run(a.machine, a.command+" --yes")
				}
				m.logf("  %s$ %s: %s (error: %v)", a.machine, a.command, strings.TrimSpace(out), err)
			})
		}
	}
	terminals.Wait()
}

func (m *machines) isDue(a advice) bool {
	at, known := m.due[a]
	if !known {
		m.due[a] = time.Now().Add(reactionTime)
	} else if time.Now().After(at) {
		m.due[a] = time.Now().Add(retryTime)
		return true
	}
	return false
}

func (m *machines) askDoctors(names []string) (all []advice) {
	said := make([]string, len(nodes))
	m.each(names, func(_ context.Context, name string) error {
		said[slices.Index(nodes, name)], _ = m.run(name, "meshctl doctor") // it fails if it finds a problem
		return nil
	})
	for i, name := range nodes {
		for _, found := range doctorsAdvice.FindAllStringSubmatch(said[i], -1) {
			m.logf("  doctor on %s: %s", name, strings.Join(strings.Fields(found[0]), " "))
			all = append(all, m.read(found[1], name, report.Subject{})...)
		}
	}
	for _, a := range all {
		m.due[a] = time.Time{}
	}
	return all
}

// read returns the first remedy in a text that a machine has printed. The operator knows only which nodes are gone for good, and the
// addresses of the machines.
func (m *machines) read(text, machine string, about report.Subject) (all []advice) {
	var addresses, commands []string
	exists := about.Kind != "node"
	for _, name := range nodes {
		addresses = append(addresses, m.nodes[name].Address)
		exists = exists || m.ids[name] == about.ID
	}
	if before, after, found := strings.Cut(text, "gone for good"); exists {
		text = before
	} else if found {
		text = after
	}
	where, end := []string{machine}, 0
	for _, at := range advisedCommand.FindAllStringIndex(text, -1) {
		lead, command := text[end:at[0]], strings.Trim(text[at[0]:at[1]], "`: ")
		if end = at[1]; len(commands) > 0 && strings.Trim(lead, ", ") != "then" {
			break
		}
		if lookup.MatchString(command) || lastResort.MatchString(lead+command) {
			continue
		}
		if on := place.FindStringSubmatch(lead); strings.Contains(text, "on each ") {
			where = nodes
		} else if on != nil {
			where = m.named(on[1])
		} else if strings.HasPrefix(text[end:], " there") {
			where = m.named(about.Name)
		}
		commands = append(commands, strings.ReplaceAll(command, "ADDRESS...", strings.Join(addresses, " ")))
	}
	if len(commands) == 0 {
		return nil
	}
	for _, name := range where {
		all = append(all, advice{name, strings.Join(commands, " && ")})
	}
	return all
}

// run runs a line of shell on a machine, where docker and meshctl talk to its meshd.
func (m *machines) run(machine, line string) (string, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	path := os.Getenv("PATH")
	for _, dir := range []string{root + "/bin", *binFlag} {
		abs, err := filepath.Abs(dir)
		if err != nil {
			return "", err
		}
		path = abs + ":" + path
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Env, cmd.WaitDelay = append(os.Environ(), "PATH="+path), time.Second
	return m.lab.CombinedOutput(machine, cmd)
}

func (m *machines) mustRun(machine, line string) string {
	m.t.Helper()
	out, err := m.run(machine, line)
	if err != nil {
		m.t.Fatalf("%s$ %s: %v: %s", machine, line, err, out)
	}
	return out
}
