package compose

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/test/support/long"
)

func awkwardTexts(n int) []string {
	parts := strings.Split("\n~\n~ ~  ~\t~\r~a~b c~$~${X}~\"~'~\\~#~: ~:~- ~?~,~[~}~|~>~&~*~!~%~<<~=~---~...~null~no~true~010~1e3~1:20~2024-01-02~é~\u0085~\u00a0~\u2028~\ufeff~\x1b~😀", "~")
	random, texts := rand.New(rand.NewPCG(1, 2)), make([]string, n)
	for i := range texts {
		for range random.IntN(6) {
			texts[i] += parts[random.IntN(len(parts))]
		}
	}
	return texts
}

func TestYAMLKeepsEveryText(t *testing.T) {
	for _, text := range awkwardTexts(long.Size(1000, 5000)) {
		want := map[string]any{"a": map[string]any{"list": []any{text, map[string]any{"k" + text: text}}, "none": nil}}
		if got, err := toMap(want); !reflect.DeepEqual(got, want) {
			t.Fatalf("%q in flow style: got %q, %v", text, got, err)
		}
		out, _ := readableYAML(want, false)
		if got, err := dockerloader.ParseYAML([]byte(out)); !reflect.DeepEqual(got, want) {
			t.Fatalf("%q in block style: got %q, %v", text, got, err)
		}
	}
}

// bothLoaders has the first lines of a file for Docker's loader, and of one that needs compose-go.
var bothLoaders = []string{"", "name: shop\n"}

func deployedWeb(t *testing.T, file string) (spec swarm.ServiceSpec, err error) {
	socket, have := emptySwarm(t)
	if _, _, err = runStack(t, false, socket, file, "deploy", "--resolve-image=never", "-c", "-", "shop"); err == nil {
		err = json.Unmarshal(have["services"]["shop_web"], &spec)
	}
	return spec, err
}

func TestCommandsSurviveDeployAndConfig(t *testing.T) {
	want := awkwardTexts(300)
	for _, file := range bothLoaders {
		file += "services:\n web:\n  image: web\n  command:\n"
		for _, text := range want {
			file += fmt.Sprintf("  - %+q\n", strings.ReplaceAll(text, "$", "$$"))
		}
		printed, _, err := stackConfigOf(t, file, "-c", "-")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{file, printed} {
			spec, err := deployedWeb(t, file)
			if err != nil {
				t.Fatal(err)
			}
			if got := spec.TaskTemplate.ContainerSpec.Args; !reflect.DeepEqual(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}
