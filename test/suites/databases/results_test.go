package databases

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/long"
)

// variants are the settings of a service in a random deploy.
var variants = []string{
	"", "", "", "deploy: {replicas: 2}", "deploy: {mode: global}",
	"command: [sample, exit, '1']",
	"command: [sample, exit, '1'], deploy: {update_config: {failure_action: rollback}}",
	"command: [sample, exit, '1'], deploy: {restart_policy: {condition: none}}",
	"command: [typo]",
	"pre_start: [{command: [sample, exit, '0']}]",
	"pre_start: [{command: [sample, exit, '1']}]",
	"deploy: {placement: {constraints: [node.hostname==typo]}}",
}

func randomStack(rng *rand.Rand) string {
	const service = "  %s: {image: meshd/sample, environment: {N: '%d'}, %s}\n"
	after := "depends_on: {migrate: {condition: service_completed_successfully}}, "
	migration := fmt.Sprintf("command: [sample, exit, '%d'], deploy: {restart_policy: {condition: none}}", rng.IntN(5)/4)
	file := "services:\n" + fmt.Sprintf(service, "migrate", rng.Uint32(), migration)
	variant := pick(rng, variants)
	name := pick(rng, []string{"web", "web", "api"})
	if strings.Contains(variant, "global") { // a service cannot change its mode
		name = "agent"
	}
	return file + fmt.Sprintf(service, name, rng.Uint32(), after+variant)
}

func TestResults(t *testing.T) {
	long.Only(t)
	const stacks, steps = 6, 10
	seed, d := chooseSeed(t), &drill{t: t}
	t.Logf("to repeat these deploys: -run TestResults -apps.seed=%d", seed)
	d.start(lab.Options{}, "sample.tar")
	var told sync.Map // the reason of the last message, by "deploy N of the stack NAME"
	d.serveOutside(func(_ http.ResponseWriter, r *http.Request) {
		var m send.Message
		json.NewDecoder(r.Body).Decode(&m)
		for _, it := range m.Items {
			deploy, _, _ := strings.Cut(it.Text, " by ")
			told.Store(deploy, it.Reason)
		}
	})
	d.require("the channel is added", func(context.Context) error {
		_, err := d.try("notify", "add", "--deploys", "ops", "http://"+d.outsideAddress()+"/")
		return err
	})
	var users sync.WaitGroup
	defer users.Wait()
	for i := range uint64(stacks) {
		stack, rng, file := fmt.Sprint("shop", i), rand.New(rand.NewPCG(seed, i)), filepath.Join(t.TempDir(), "stack.yaml")
		users.Go(func() {
			for step := 0; step < steps && !t.Failed(); step++ {
				command := []string{"stack", "deploy", "--detach=false", "--prune", "--resolve-image", "never", "-c", file, stack}
				if choice := rng.IntN(6); step > 1 && choice < 2 {
					command = []string{"stack", "rollback", stack}
				} else if step == 0 || choice < 5 { // otherwise the same file again
					os.WriteFile(file, []byte(randomStack(rng)), 0o600)
				}
				d.compareResults(stack, command, &told)
			}
		})
	}
}

func (d *drill) compareResults(stack string, command []string, told *sync.Map) {
	out, failure := d.try(command...)
	if strings.Contains(out, "has no earlier deploy that was rolled out") {
		return
	}
	want := map[bool]string{true: "rolled_out", false: "failed"}[failure == nil]
	history, _ := d.try("stack", "history", "--format", "{{.Result}}", stack)
	var all []report.Deploy // what the dashboard shows
	if resp, err := d.lab.MeshdHTTP(nodes[0]).Get("http://meshd" + report.ListDeploys.For(stack).Path); err == nil {
		json.NewDecoder(resp.Body).Decode(&all)
		resp.Body.Close()
	}
	if len(all) == 0 || all[len(all)-1].Result != want || !strings.HasSuffix(history, want+"\n") {
		d.t.Errorf("%s: want %s, but the history has %q and the dashboard %+v:\n%s", command, want, history, all, out)
		return
	}
	last := all[len(all)-1]
	if slices.ContainsFunc(all, func(o report.Deploy) bool { return o.Number == last.Restores && o.Result != "rolled_out" }) {
		d.t.Errorf("%s has returned to a deploy that failed: %+v", stack, all)
	}
	d.eventually("the message agrees", func(context.Context) error {
		if got, _ := told.Load(fmt.Sprintf("deploy %d of the stack %s", last.Number, stack)); got != want {
			return fmt.Errorf("deploy %d of %s: got %v, want %s", last.Number, stack, got, want)
		}
		return nil
	})
	d.logf("%s %s %d: %s %s", stack, command[1], last.Number, want, last.Why)
}
