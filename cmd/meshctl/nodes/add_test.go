package nodes

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestSourceScript(t *testing.T) {
	out, err := exec.Command("sh", "-c", "echo welcome; printf 'no newline'\n"+sourceScript("127.0.0.1:2377")+"echo rest").Output()
	if err != nil {
		t.Fatal(err)
	}
	var other strings.Builder
	output := bufio.NewReader(bytes.NewReader(out))
	source, ok := readSource(output, &other)
	if rest, _ := io.ReadAll(output); source != "127.0.0.1" || !ok || other.String() != "welcome\nno newline" || string(rest) != "rest\n" {
		t.Errorf("source %q (%t), before it %q, after it %q", source, ok, &other, rest)
	}
}

// TestRemoteScript runs the script in a shell, as ssh does, with stubs for the machine's programs.
func TestRemoteScript(t *testing.T) {
	join := []string{"--join", "[fd00::1]:2377", `a'b "$(c)"`}
	const setup = "meshctl setup --yes --token - --join [fd00::1]:2377 a'b \"$(c)\" <SWMTKN-1-x>\n" // other users can see arguments, not the input
	for _, c := range []struct {
		ext  string
		want string
	}{
		{"", setup},
		{".deb", "dpkg -i content\n" + setup},
		{".rpm", "rpm -U --replacepkgs --oldpackage content\n" + setup},
	} {
		dir := t.TempDir()
		log := filepath.Join(dir, "log")
		for _, name := range []string{"dpkg", "rpm", "meshctl", "sudo", "id"} {
			script := "#!/bin/sh\nname=" + name + "\n" + `[ $name != id ] || { echo 0; exit; }
case $name in
dpkg | rpm) for file; do :; done; echo "$name $(echo "$@" | sed "s|$file||")$(cat "$file")" ;;
*) echo "$name $* <$(cat)>" ;;
esac >>` + log + "\n"
			if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command("sh", "-c", remoteScript(c.ext, join))
		cmd.Env = []string{"PATH=" + dir + ":/usr/bin:/bin", "TMPDIR=" + dir}
		cmd.Stdin = strings.NewReader("SWMTKN-1-x\ncontent")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		got, err := os.ReadFile(log)
		if err != nil || string(got) != c.want {
			t.Errorf("%q ran %q (%v), want %q", c.ext, got, err, c.want)
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "tmp.*")); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
}
