package preview

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/redact"
	"github.com/meshd/meshd/orchestrator/store"
)

// Plans end up in the logs of CI, and many stacks have passwords in labels and arguments.
var (
	sensitiveName  = regexp.MustCompile(`(?i)\..*(pass|pwd|secret|token|key|credential|auth|users|salt|dsn|webhook|request-?header)`)
	sensitiveValue = regexp.MustCompile(`(?i)://\S*@|(pass|password|secret|token|key)"?[=: ]`)
	// publicFields contain only names of things, which may resemble the above.
	publicFields = []string{"Image", "Secrets", "Configs", "Networks", "Port", "Host name"}
)

// shortSecret is the length below which the data of a secret occurs in other text by chance.
const shortSecret = 6

// longSecret is how many bytes of a secret are enough to recognize it.
const longSecret = 1 << 10

// secrets has the data of secrets.
type secrets [][]byte

// sensitive reports whether the value of a field is that of a variable, contains the data of a secret, or seems to contain a password.
func (s secrets) sensitive(name, value string) bool {
	ofHook := strings.HasSuffix(name, label.PreStart) && redact.Label(label.PreStart, value) != value
	if value != "" && strings.HasPrefix(name, "Env.") || ofHook {
		return true
	}
	text := []byte(value)
	return value != "" && !slices.Contains(publicFields, name) && (sensitiveName.MatchString(name) || sensitiveValue.Match(text) ||
		slices.ContainsFunc(s, func(data []byte) bool { return bytes.Contains(text, data) }))
}

// hide replaces the sensitive values.
func (s secrets) hide(objects []report.ObjectPlan) {
	shown := func(name, value string) string {
		if s.sensitive(name, value) {
			return redact.Hidden
		}
		return value
	}
	for _, o := range objects {
		for i, f := range o.Fields {
			o.Fields[i].Old, o.Fields[i].New = shown(f.Name, f.Old), shown(f.Name, f.New)
		}
	}
}

// secretsIn returns all versions of all secrets. Lists and objects quote their texts, so it adds these forms.
func secretsIn(v *store.View) (out secrets) {
	add := func(data []byte) {
		if data = bytes.TrimSpace(data); len(data) >= shortSecret {
			data = data[:min(len(data), longSecret)]
			out = append(out, data, []byte(inline(string(data))), bytes.Trim(strconv.AppendQuote(nil, string(data)), `"`))
		}
	}
	for _, o := range v.Secrets() {
		add(o.Spec.Data)
	}
	for _, c := range v.EarlierContents() {
		if v.Secret(c.ObjectID) != nil {
			add(c.Data)
		}
	}
	return out
}
