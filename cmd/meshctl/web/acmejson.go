package web

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/text"
)

// resolver is the state of a certificate resolver. The file of Traefik 1 is one of them, and later files have them by name.
type resolver struct {
	Certificates []struct {
		Domain           struct{ Main string }
		Certificate, Key []byte
	}
}

// parseACMEJSON returns each certificate with its chain and key as PEM. It fails if one of them is damaged, or if there is none.
func parseACMEJSON(file []byte) ([]string, error) {
	resolvers, err := decode(file)
	if err != nil {
		return nil, fmt.Errorf("not an acme.json of Traefik: %w", err)
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(resolvers)) {
		for _, c := range resolvers[name].Certificates {
			text := slices.Concat(c.Certificate, []byte("\n"), c.Key)
			if _, err := tls.X509KeyPair(text, text); err != nil {
				return nil, fmt.Errorf("the certificate for %q is damaged: %w", c.Domain.Main, err)
			}
			all = append(all, string(text))
		}
	}
	if len(all) == 0 {
		return nil, errors.New("the file has no certificates")
	}
	return all, nil
}

func decode(file []byte) (resolvers map[string]resolver, err error) {
	file = text.Decode(file)
	if strings.TrimSpace(string(file)) == "" { // Traefik starts with an empty file
		return nil, nil
	}
	var only resolver
	if err := json.Unmarshal(file, &only); len(only.Certificates) > 0 {
		return map[string]resolver{"": only}, err
	}
	err = json.Unmarshal(file, &resolvers)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		err = fmt.Errorf("unexpected %s at byte %d", wrong.Value, wrong.Offset)
	}
	return resolvers, err
}
