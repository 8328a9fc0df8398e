package preview

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/redact"
	"github.com/meshd/meshd/orchestrator/store"
)

// hiddenEarlier replaces a value of the previous spec that differs from the current one, so that the change remains visible.
const hiddenEarlier = "(hidden, earlier value)"

// Settings returns the current and the previous spec of a service in the form of Docker's API, without the values that a plan hides.
func Settings(v *store.View, s swarm.Service) map[string]any {
	m := mask{secretsIn(v), map[string]string{}}
	return map[string]any{"Spec": m.spec(&s.Spec), "PreviousSpec": m.spec(s.PreviousSpec)}
}

// mask hides values in specs.
type mask struct {
	secrets
	// seen has the first hidden value at each path.
	seen map[string]string
}

func (m mask) spec(s *swarm.ServiceSpec) (out any) {
	dec := json.NewDecoder(strings.NewReader(inline(s)))
	dec.UseNumber()
	_ = dec.Decode(&out) // it has just been encoded
	return m.walk("", out)
}

// walk returns the JSON value at a path without passwords.
func (m mask) walk(path string, value any) any {
	name := strings.TrimPrefix(strings.TrimPrefix(strings.TrimPrefix(path, "."), "TaskTemplate."), "ContainerSpec.")
	if slices.Contains(publicFields, name) || name == "Name" || name == "Labels."+store.StackLabel {
		return value
	}
	shown := func(suffix, text string) string {
		if !m.sensitive(name+suffix, text) {
			return text
		}
		if first, found := m.seen[path+suffix]; found && first != text {
			return hiddenEarlier
		}
		m.seen[path+suffix] = text
		return redact.Hidden
	}
	switch v := value.(type) {
	case string:
		return shown("", v)
	case map[string]any:
		for key := range v {
			v[key] = m.walk(path+"."+key, v[key])
		}
	case []any:
		for i := range v {
			if text, isText := v[i].(string); !isText {
				v[i] = m.walk(fmt.Sprint(path, ".", i), v[i])
			} else if name != "Env" { // one argument may say that the next is a password
				all := fmt.Sprintf("%q", v)
				if instead := shown("", all); instead != all {
					return []any{instead}
				}
				break
			} else if variable, content, found := strings.Cut(text, "="); found {
				v[i] = variable + "=" + shown("."+variable, content)
			}
		}
	}
	return value
}
