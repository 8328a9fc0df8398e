package preview

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/meshd/meshd/meshd/api/report"
)

// Plans end up in the logs of CI, and many stacks have passwords in variables, labels and arguments.
var (
	sensitiveName  = regexp.MustCompile(`(?i)\..*(pass|pwd|secret|token|key|credential|auth|users|salt|dsn|webhook)`)
	sensitiveValue = regexp.MustCompile(`(?i)://\S*@|(pass|password|secret|token|key)"?[=: ]`)
	// publicFields contain only names of things, which may resemble the above.
	publicFields = []string{"Image", "Secrets", "Configs", "Networks", "Port", "Host name"}
)

// shortSecret is the length below which the data of a secret occurs in other text by chance.
const shortSecret = 6

// hide replaces the values that contain the data of a secret, or that seem to contain a password.
func (s states) hide(objects []report.ObjectPlan) {
	var secrets [][]byte
	for _, o := range slices.Concat(s.before.Secrets(), s.after.Secrets()) {
		if data := bytes.TrimSpace(o.Spec.Data); len(data) >= shortSecret {
			secrets = append(secrets, data)
		}
	}
	shown := func(name, value string) string {
		text := []byte(value)
		sensitive := sensitiveName.MatchString(name) || sensitiveValue.Match(text) ||
			slices.ContainsFunc(secrets, func(data []byte) bool { return bytes.Contains(text, data) })
		if sensitive && value != "" && !slices.Contains(publicFields, name) {
			return "(hidden)"
		}
		return value
	}
	for _, o := range objects {
		for i, f := range o.Fields {
			o.Fields[i].Old, o.Fields[i].New = shown(f.Name, f.Old), shown(f.Name, f.New)
		}
	}
}
