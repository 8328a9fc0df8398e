package dashboard

import (
	"os"
	"slices"
	"testing"
)

// FuzzUsers checks that rewriting the file changes nobody's rights.
func FuzzUsers(f *testing.F) {
	f.Add("# team\nvic:viewer:x\r\ndan:deployer:x:shop,blog\nann:admin:")
	f.Fuzz(func(t *testing.T, text string) {
		u := UsersIn(t.TempDir())
		os.WriteFile(u.path, []byte(text), 0o600)
		before, err := u.List()
		if err != nil || u.replace(":") != nil {
			t.Skip()
		}
		after, err := u.List()
		if err != nil || len(after) != len(before) || slices.ContainsFunc(after, func(user User) bool { return !slices.Contains(before, user) }) {
			t.Errorf("got %v, %v, want %v", after, err, before)
		}
	})
}
