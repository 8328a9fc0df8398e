// Package redact hides the passwords in settings that cannot refer to a secret, and in the errors that quote them.
package redact

import (
	"regexp"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
)

// Hidden replaces a value.
const Hidden = "(hidden)"

var (
	privateLabel = regexp.MustCompile(`(?i)^mesh\.http\.(.*\.)?(users$|request-header\b)|` +
		`^traefik\..*\.(basicauth|digestauth|auth\.basic|auth\.digest|customrequestheaders|healthcheck\.headers|tls\.key|plugin)\b`)
	// Each driver names its options as it likes, so only the harmless ones can be listed.
	publicOption = regexp.MustCompile(`^(com\.docker\.network\..*|mesh\..*|encrypted|parent|type|max-size|max-file)$`)

	// The second form has a password with an unescaped slash.
	userInfo = regexp.MustCompile(`://([^/\s]*|[^/\s:\[]*:[^\d\s]\S*)@`)
	// A value ends at the next mount option, or at the next part of an error. CIFS doubles the commas in a password.
	assignment = regexp.MustCompile(`(?i)((?:\bpass|passwd|password2?|secret|token)=)[^=,\s](?:[^,:\n]|,,|:\S)*`)
)

// Label returns what may be shown of the value of a label.
func Label(key, value string) string {
	if value != "" && privateLabel.MatchString(key) || key == label.PreStart && strings.Contains(strings.ToLower(value), `"environment"`) {
		return Hidden
	}
	return Text(value)
}

// Variable returns what may be shown of NAME=VALUE. No name tells whether a value is secret.
func Variable(variable string) string {
	if name, value, _ := strings.Cut(variable, "="); value != "" {
		return name + "=" + Hidden
	}
	return variable
}

// Option returns what may be shown of an option of a volume, network or log driver.
func Option(key, value string) string {
	if value == "" || publicOption.MatchString(key) {
		return value
	}
	return Hidden
}

// Text hides the logins in URLs and the passwords in mount options. The engine quotes both in its errors.
func Text(text string) string {
	if !strings.Contains(text, "=") && !strings.Contains(text, "://") {
		return text
	}
	return assignment.ReplaceAllString(userInfo.ReplaceAllString(text, "://"+Hidden+"@"), "${1}"+Hidden)
}
