package spec

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/sys/signal"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// validateReload checks the label label.Reload.
func validateReload(s *swarm.ServiceSpec) error {
	name, found := s.Labels[label.Reload]
	if !found {
		return nil
	}
	n, err := signal.ParseSignal(name)
	if err != nil || !signal.ValidSignalForPlatform(n) || n == syscall.SIGKILL || n == signal.SignalMap["STOP"] {
		return fault.Invalid("label %s=%q: must be a signal that a program can handle, such as SIGHUP", label.Reload, name)
	}
	if c := s.TaskTemplate.ContainerSpec; c != nil {
		if stop, _ := signal.ParseSignal(cmp.Or(c.StopSignal, "TERM")); stop == n {
			return fault.Invalid("label %s=%s: this signal stops the tasks; use another, such as SIGHUP", label.Reload, name)
		}
	}
	if IsJob(s.Mode) {
		return fault.Invalid("label %s is not for jobs", label.Reload)
	}
	return nil
}

// CheckNewData returns an error if the users of a stored secret or config cannot take other data.
func CheckNewData(v *store.View, o store.Object, data []byte) error {
	for _, s := range v.Services() {
		growth := 0
		for _, ref := range filesOf(&s.Spec) {
			if ref.id == o.Key() {
				growth += len(data) - len(store.ContentOf(o).Data)
			}
		}
		if growth > 0 && sizeOfFiles(v, &s.Spec)+growth > limits.TaskFiles {
			return fault.Invalid("the secrets and configs of service %s would have more than %d bytes in each task", s.Spec.Name, limits.TaskFiles)
		}
	}
	if secret, ok := o.(*store.Secret); ok {
		return checkProxySecret(v, secret.Spec.Name, data)
	}
	return nil
}

// checkProxySecret checks the new data of a secret if the HTTP proxy uses it. All nodes take it at once, so a mistake would be an outage.
func checkProxySecret(v *store.View, name string, data []byte) error {
	if v.Cluster().Spec.Labels[label.ACMEBinding] == name {
		if _, err := routing.ParseBinding(name, data); err != nil {
			return fault.Invalid("%v", err)
		}
	}
	for _, s := range v.Services() {
		routes, _ := route.Parse(s.Spec.Labels) // the proxy ignores invalid ones, too
		if s.Hold != nil {
			active, _ := route.Parse(s.Active().Labels)
			routes = append(routes, active...)
		}
		for _, r := range routes {
			var err error
			switch name {
			case r.Certificate:
				if _, invalid := tls.X509KeyPair(data, data); invalid != nil {
					err = fmt.Errorf("it has to contain a certificate, its chain and its key as PEM: %w", invalid)
				}
			case r.ClientCA, r.TaskTLS.CA:
				if !x509.NewCertPool().AppendCertsFromPEM(data) {
					err = errors.New("it has no PEM certificate")
				}
			case r.Auth:
				_, err = route.ParseUsers(name, data)
			case r.DNS: // only the proxy knows the providers
				if zone := (struct{ Provider string }{}); json.Unmarshal(data, &zone) != nil || zone.Provider == "" {
					err = errors.New("it has to contain JSON that names a provider")
				}
			default:
				continue
			}
			if err != nil {
				return fault.Invalid("the HTTP route of service %s cannot use the new data of secret %s: %v", s.Spec.Name, name, err)
			}
		}
	}
	return nil
}
