package monitoring

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"

	"github.com/meshd/meshd/test/support/need"
)

const files = "../../../deploy/monitoring/"

func TestAlerts(t *testing.T) {
	promtool := need.Tool(t, "prometheus/usr/bin/promtool")
	for _, args := range [][]string{{"check", "config", files + "prometheus.yml"}, {"test", "rules", "alerts.yml"}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// TestBoards checks that the boards have all fields that Grafana needs, and none that it does not know.
func TestBoards(t *testing.T) {
	r := cog.NewRuntime()
	r.RegisterDataqueryVariant(prometheus.VariantConfig())
	r.RegisterPanelcfgVariant(stat.VariantConfig())
	r.RegisterPanelcfgVariant(table.VariantConfig())
	r.RegisterPanelcfgVariant(timeseries.VariantConfig())
	paths, err := filepath.Glob(files + "grafana/*.json")
	if err != nil || len(paths) == 0 {
		t.Fatal("no boards", err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var board dashboard.Dashboard                                                //nolint:staticcheck // its successor is not read by Grafana 11 and older
		if err := board.UnmarshalJSONStrict(text); err != nil && err.Error() != "" { // the library returns an empty list as an error
			t.Errorf("%s: %v", path, err)
		}
		checkPanels(t, path, text)
	}
}

// checkPanels checks that the panels have different IDs, which Grafana's schema does not ask for, and do not cover each other.
func checkPanels(t *testing.T, path string, text []byte) {
	t.Helper()
	var board struct {
		Panels []struct {
			ID      int
			Title   string
			GridPos struct{ X, Y, W, H int }
		}
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	ids, taken := map[int]string{}, map[[2]int]string{}
	for _, p := range board.Panels {
		if ids[p.ID] != "" {
			t.Errorf("%s: panels %q and %q have the same ID", path, ids[p.ID], p.Title)
		}
		ids[p.ID] = p.Title
		for x := range p.GridPos.W {
			for y := range p.GridPos.H {
				at := [2]int{p.GridPos.X + x, p.GridPos.Y + y}
				if taken[at] != "" {
					t.Fatalf("%s: panel %q covers %q", path, p.Title, taken[at])
				}
				taken[at] = p.Title
			}
		}
	}
	if len(ids) < 10 {
		t.Errorf("%s: only %d panels found", path, len(ids))
	}
}
