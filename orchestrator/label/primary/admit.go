package primary

import (
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Check is a value of the label. It has either a URL and its Port, or a Command.
type Check struct {
	URL     string
	Port    uint16
	Command []string
}

var (
	// likeURL also matches what was meant to be one, such as :8008/primary.
	likeURL = regexp.MustCompile(`^[\w.-]*:|^(?i)https?/`)
	// Plain words need no shell, which not all images have.
	plainWords = regexp.MustCompile(`^[\w./:, -]+$`)
	// A user who writes these takes the label for a switch.
	switches = []string{"", "true", "false", "yes", "no", "on", "off", "1", "0"}
)

// Parse parses a value of the label.
func Parse(value string) (Check, error) {
	switch value = strings.TrimSpace(value); {
	case slices.Contains(switches, strings.ToLower(value)), strings.ContainsRune(value, 0):
		return Check{}, errors.New("it takes a check that only the primary passes, such as http://:8008/primary or ./is-primary")
	case likeURL.MatchString(value):
		return parseURL(value)
	case plainWords.MatchString(value):
		return Check{Command: strings.Fields(value)}, nil
	}
	return Check{Command: []string{"/bin/sh", "-c", value}}, nil
}

func parseURL(value string) (Check, error) {
	u, err := url.Parse(value)
	if err == nil && (u.Scheme == "http" || u.Scheme == "https") && slices.Contains([]string{"", "localhost", "127.0.0.1"}, u.Hostname()) {
		if port, err := strconv.ParseUint(u.Port(), 10, 16); err == nil && port > 0 {
			u.Host = "localhost:" + u.Port()
			return Check{URL: u.String(), Port: uint16(port)}, nil
		}
	}
	return Check{}, errors.New("each task is asked, so a URL has a port and no host, as in http://:8008/primary")
}

// Admit returns an error if a service has the label, and it cannot work.
func Admit(v *store.View, s *swarm.ServiceSpec) error {
	value, used := s.Labels[label.Primary]
	if !used {
		return nil
	}
	why := obstacle(v, s)
	if _, err := Parse(value); err != nil {
		why = err.Error()
	}
	if why != "" {
		return errdefs.ErrInvalidArgument.WithMessage("label " + label.Primary + ": " + why)
	}
	return nil
}

func obstacle(v *store.View, s *swarm.ServiceSpec) string {
	local := func(a swarm.NetworkAttachmentConfig) bool {
		n := v.Network(a.Target)
		return n == nil || n.NodeLocal()
	}
	switch {
	case tasklife.IsJob(s.Mode), order.Once(s):
		return "a job or a service that runs once has no clients"
	case s.Labels[label.Idle] != "":
		return "with " + label.Idle + ", no task runs that could be the primary"
	case s.Labels[label.Scale] != "":
		return "all load goes to one task, so " + label.Scale + " would add tasks in vain"
	case s.Labels[label.Protocol] != "":
		return "with " + label.Protocol + ", open calls would stay with a former primary, and one task needs no balancing"
	case s.EndpointSpec != nil && s.EndpointSpec.Mode == swarm.ResolutionModeDNSRR:
		return "with the endpoint mode dnsrr, clients would keep the address of a former primary; use the mode vip"
	case slices.ContainsFunc(s.TaskTemplate.Networks, local):
		return "only overlay networks can lead to the primary, and the service has another network"
	}
	return ""
}
