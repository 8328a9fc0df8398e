package bundle

import (
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestMessagesLoseWhatIsPrivate(t *testing.T) {
	var known privateValues
	env := []string{"USER=postgres", `KEY=a "MARK" of mine`}
	known.addTemplate("db", &swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "postgres:18", Env: env}})
	for text, kept := range map[string]string{
		"invalid variable " + strconv.Quote(env[1]) + " for postgres":               "for postgres",
		`exec: "./server --key \"MARK\"": stat ./server --key "MARK": no such file`: "./server",
		`exec: "servre": executable file not found`:                                 "not found",
		"mesh.backup.before: exit code 1: one\nMARK":                                "exit code 1",
		"unhealthy, and left running: exit code 7, MARK":                            "exit code 7",
		"Get https://ann:MARK@example.com/ping?key=MARK failed":                     "failed",
		"Host(`a.test`) && Header(`X-Key`, `MARK`)":                                 "a.test",
		"invalid token SWMTKN-1-MARK-MARK":                                          "invalid token",
	} {
		for _, got := range []string{known.scrubber().message(text), known.scrubber().log("error=" + strconv.Quote(text))} {
			if strings.Contains(got, "MARK") || !strings.Contains(got, kept) {
				t.Errorf("got %s, want %q and no mark", got, kept)
			}
		}
	}
}
