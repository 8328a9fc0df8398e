package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindsVariablesThatOnlyDotEnvHas(t *testing.T) {
	t.Setenv("SHOP_EXPORTED", "1")
	for _, dotEnv := range []string{
		"SHOP_TAG=1.1\nSHOP_EXPORTED=2\nSHOP_UNUSED=3\nSHOP_ESCAPED=4\n",
		"\ufeffexport SHOP_TAG=\"$SHOP_OTHER\"\r\nSHOP_UNUSED=two words\r\n",
	} {
		text, err := newComposeText("stack.yaml", []byte(`services: {web: {image: "web:${SHOP_TAG:-1.0}", command: [$SHOP_EXPORTED, $SHOP_UNSET, $$SHOP_ESCAPED]}} # $SHOP_UNUSED`))
		if err != nil {
			t.Fatal(err)
		}
		s := composeSource{dir: t.TempDir(), texts: []*composeText{text}}
		if err := os.WriteFile(filepath.Join(s.dir, ".env"), []byte(dotEnv), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(s.onlyInDotEnv(), " "); got != "SHOP_TAG" {
			t.Errorf("%q: got %q, want SHOP_TAG only", dotEnv, got)
		}
	}
}
