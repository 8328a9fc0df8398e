package compose

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/moby/moby/api/types/container"
)

//go:embed probe.sh
var probe string

// facts is what a user sees of a service.
type facts map[string]string

// observe returns the facts of a service, and an error if it has not reached the state that the steps have asked for.
func (s side) observe(p *project, v *service) (facts, error) {
	all := s.instances(v.name)
	f := facts{"containers": fmt.Sprint(len(all))}
	for fact, file := range map[string]string{"rows in the directory": "data/" + v.name + "/rows", "file in the directory": v.name + ".json"} {
		text, _ := os.ReadFile(s.site.path(s.machine(), s.dir()+"/"+file))
		f[fact] = string(text)
	}
	if v.published != 0 {
		f["published port"] = s.site.get(s.nodes[0], v.published, "/")
	}
	if v.stopped && len(all) == 0 {
		return f, nil
	} else if v.stopped || len(all) != 1 {
		return f, fmt.Errorf("%d containers run", len(all))
	}
	c := all[0]
	f["labels"] = c.Config.Labels["com.docker.compose.project"] + "/" + c.Config.Labels["com.docker.compose.service"]
	f["exposed ports"] = fmt.Sprint(c.Config.ExposedPorts)
	if v.Hostname != "" {
		f["host name"] = c.Config.Hostname
	}
	f["rows"] = noResponse
	for line := range strings.Lines(s.exec(c, append([]string{"sh", "-c", probe, "probe"}, p.addresses()...)...)) {
		if fact, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			f[fact] = value
		}
	}
	for fact, value := range f { // a page ends with its server's version, which is a fact of its own
		if fact == "published port" || strings.HasPrefix(fact, "call to") && value != noResponse {
			f[fact] = strings.TrimRight(value, "0123456789")
		}
	}
	for fact, value := range f {
		if strings.HasSuffix(value, noResponse) {
			return f, fmt.Errorf("%s: %s", fact, value)
		}
	}
	if c.State.Health != nil && c.State.Health.Status == container.Unhealthy && !v.neverHealthy {
		return f, errors.New("it is unhealthy")
	}
	return f, nil
}

// addresses returns all names of the running services, with their ports.
func (p *project) addresses() (all []string) {
	for _, v := range p.services() {
		for _, name := range []string{v.name, v.Hostname, v.container(p.name)} {
			if name != "" && !v.stopped {
				all = append(all, name+":"+servers[v.server].port)
			}
		}
	}
	return all
}
