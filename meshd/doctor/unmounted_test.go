package doctor

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

func TestUnmountedData(t *testing.T) {
	typo := []string{"/dta"}
	for advice, d := range map[string]unmounted.Data{
		"type=volume,target=/data":       {Running: true},
		"export --node n -o data.tar 0a": {Running: true, Strays: typo},
		"docker rm --volumes c":          {Container: "c", Strays: typo},
		"docker volume rm 0a":            {Strays: typo},
	} {
		d.Volume, d.Path = "0a", "/data"
		got := UnmountedData("n", []unmounted.Data{d, d, {}}, nil)
		if len(got) != 1 || (got[0].Level == OK) != (d.Strays == nil) || !strings.Contains(got[0].Advice, advice) {
			t.Errorf("%+v: got %+v, want one finding with %q", d, got, advice)
		}
	}
}
