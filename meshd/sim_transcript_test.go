package meshd

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// transcript has what somebody has received, without times and IDs.
type transcript []string

// incidental matches times, IDs, versions, and the addresses and ports that the cluster assigns. Those up to 30002 are granted.
var incidental = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|\b\w{25,26}\b|\b[0-9a-f]{12}\b|version=\d+|\b10(\.\d+){3}\b|` +
	`\b300(0[3-9]|[1-9]\d)\b`)

// incidentalFields have versions, and the cluster's own keys.
var incidentalFields = []string{"Version", "TLSInfo", "GatewayKey"}

func (tr *transcript) add(title, body string) {
	var value any
	if json.Unmarshal([]byte(body), &value) != nil {
		value = body
	}
	*tr = append(*tr, canonical(title)+"\n"+canonical(value))
}

func (tr *transcript) addAll(title string, texts []string) {
	body, _ := json.Marshal(texts)
	tr.add(title, string(body))
}

// canonical prints decoded JSON. It sorts lists, since most are in the order of IDs.
func canonical(value any) string {
	var parts []string
	switch value := value.(type) {
	case []any:
		for _, one := range value {
			parts = append(parts, canonical(one))
		}
		slices.Sort(parts)
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			if !slices.Contains(incidentalFields, key) {
				parts = append(parts, canonical(key)+": "+canonical(value[key]))
			}
		}
	default:
		return incidental.ReplaceAllString(fmt.Sprint(value), "_")
	}
	return "{" + strings.Join(parts, "\n") + "}"
}

// compare reports the first difference.
func (tr transcript) compare(t *testing.T, other transcript, what string) {
	t.Helper()
	for i := range min(len(tr), len(other)) {
		a, b := strings.Split(tr[i], "\n"), strings.Split(other[i], "\n")
		if title := a[0]; tr[i] != other[i] {
			for len(a) > 1 && len(b) > 1 && a[0] == b[0] {
				a, b = a[1:], b[1:]
			}
			t.Errorf("%s, in entry %d, %s:\n%q\n%q", what, i, title, a[:min(len(a), 4)], b[:min(len(b), 4)])
			return
		}
	}
	if len(tr) != len(other) {
		t.Errorf("%s: %d entries, and %d", what, len(tr), len(other))
	}
}
