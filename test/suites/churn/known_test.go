package churn

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/observe"
)

// Log messages of daemons that are overloaded, or that consider other nodes unreachable.
const (
	hurriedMessage = "stopping a task that some nodes may still send connections to"
	maskedMessage  = "node unreachable, removed from load balancing"
)

// managers track the acknowledgements of all nodes.
var managers = []string{"node1", "node2", "node3"}

// acknowledged waits until every node has acknowledged all changes, and returns that time.
func (s *scene) acknowledged(st step) time.Time {
	if err := s.until("all nodes have acknowledged the changes", s.allKnow); err != nil {
		s.t.Fatalf("%v: %v", st, err)
	}
	return time.Now()
}

// allKnow returns an error unless all nodes have acknowledged all changes. Each manager reports the nodes that have a session with it.
func (s *scene) allKnow() error {
	var seen []string
	for _, m := range managers {
		var lags observe.Lags
		if err := s.ask(m, "/mesh/net/lags", &lags); err != nil {
			return err
		}
		for _, l := range lags.Lags {
			return fmt.Errorf("%s holds revision %d of network %s, and not yet %d", s.hostname(l.Node), l.Held, l.Network, l.Revision)
		}
		seen = append(seen, lags.Watched...)
	}
	for id, name := range s.hosts {
		if !slices.Contains(seen, id) {
			return fmt.Errorf("%s has no session with a manager", name)
		}
	}
	return nil
}

// check waits until the nodes with clients have no differences between the desired state and the kernel's.
func (s *scene) check(st step) {
	for _, node := range quiet {
		if err := s.until(node+" has no differences", func() error {
			var report observe.Report
			if err := s.ask(node, "/mesh/net/check", &report); err != nil {
				return err
			}
			if len(report.Differences) > 0 {
				return fmt.Errorf("%+v", report.Differences)
			}
			return nil
		}); err != nil {
			s.failf("%v: %v", st, err)
		}
	}
}

// ask sends a GET request for a path of meshd's own API to a node's daemon.
func (s *scene) ask(node, path string, out any) error {
	c := s.lab.MeshdHTTP(node)
	c.Timeout = 10 * time.Second
	req, err := http.NewRequestWithContext(s.ctx, http.MethodGet, "http://meshd"+path, nil)
	if err != nil {
		return err
	}
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s returned %s", node, path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// excuses are conditions under which failures are expected, by design, since the machine is overloaded.
type excuses struct {
	// hurry is true if a task was stopped before all nodes had acknowledged that it drains. Managers wait for two seconds only.
	hurry bool
	// alarm is true if a node with clients considered another one unreachable that was not cut off, and removed it from its names.
	alarm bool
	// starved is true if processes waited for a processor nearly all the time (PSI). Tasks may then be stopped before they accept connections that their
	// kernel has completed, or may not answer for seconds.
	starved bool
}

// pressed is the share of ten seconds, in percent, above which a machine counts as overloaded. On an otherwise idle machine with two processors, the test
// itself causes about half of it.
const pressed = 90

// starved reports whether the machine is overloaded. It reads the kernel's pressure stall information: "some avg10=98.37 avg60=...".
func starved() bool {
	text, err := os.ReadFile("/proc/pressure/cpu")
	var percent float64
	if _, serr := fmt.Sscanf(string(text), "some avg10=%f", &percent); err != nil || serr != nil {
		return false // the kernel does not provide it
	}
	return percent > pressed
}

// excuses returns the conditions that held since the start of a change, according to the daemons' logs.
func (s *scene) excuses(c change) (out excuses) {
	out.starved = starved()
	for _, node := range s.hosts {
		lines, err := s.lab.Said(node, c.from)
		if err != nil {
			s.t.Error(err)
		}
		for _, line := range lines {
			out.hurry = out.hurry || strings.Contains(line, hurriedMessage)
			known := c.step.node != "" && strings.Contains(line, "node="+s.ids[c.step.node])
			out.alarm = out.alarm || slices.Contains(quiet, node) && strings.Contains(line, maskedMessage) && !known
		}
	}
	return out
}
