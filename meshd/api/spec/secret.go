package spec

import (
	"net/http"
	"regexp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/placeholder"
)

// maxSecretName is Docker's maximum length of the names of secrets and configs.
const maxSecretName = 64

// templateDriver is the only supported template driver.
const templateDriver = "golang"

var secretName = regexp.MustCompile(`^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$`)

// ValidateSecret checks a secret or a config. kind is "secret" or "config", and limit the maximum size of the data in bytes.
func ValidateSecret(kind string, limit int, s swarm.SecretSpec) error {
	if len(s.Name) > maxSecretName || !secretName.MatchString(s.Name) {
		return fault.Invalid("invalid name, only %d [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]", maxSecretName)
	}
	switch {
	case s.Driver != nil && s.Driver.Name != "":
		return fault.New(http.StatusNotImplemented, "%s driver %q: meshd does not support drivers for secrets; leave out Driver", kind, s.Driver.Name)
	case s.Templating != nil && s.Templating.Name != templateDriver:
		return fault.Invalid("unrecognized template driver %q; use %q", s.Templating.Name, templateDriver)
	case len(s.Data) == 0, len(s.Data) > limit:
		return fault.Invalid("%s data must be larger than 0 and less than %d bytes", kind, limit)
	}
	if err := CheckLabels("Labels", s.Labels); err != nil {
		return err
	}
	if s.Templating == nil {
		return nil
	}
	if err := placeholder.Check(string(s.Data), "secret", "config", "env"); err != nil {
		return fault.Invalid("%s %s: %v", kind, s.Name, placeholder.Redact(err))
	}
	return nil
}
