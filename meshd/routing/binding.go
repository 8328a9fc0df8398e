package routing

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
)

// Binding holds the credentials for external account binding (RFC 8555, section 7.3.4), which ties a new ACME account to a
// customer of the CA.
type Binding struct {
	KeyID string `json:"key_id"`
	Key   string `json:"hmac_key"` // in base64url, without padding
}

// ParseBinding parses the credentials in a secret. The key may be in any variant of base64. Errors quote nothing of the text.
func ParseBinding(secret string, text []byte) (Binding, error) {
	var b Binding
	if json.Unmarshal(text, &b) != nil || b.KeyID == "" {
		return Binding{}, fmt.Errorf(`secret %s has to contain JSON such as {"key_id": "...", "hmac_key": "..."}`, secret)
	}
	b.Key = strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(b.Key, "="))
	if key, err := base64.RawURLEncoding.DecodeString(b.Key); err != nil || len(key) == 0 {
		return Binding{}, fmt.Errorf("secret %s has to contain an hmac_key in base64, as the authority shows it", secret)
	}
	return b, nil
}
