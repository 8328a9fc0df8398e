package route

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/meshd/meshd/orchestrator/label"
)

func TestMemoReturnsWhatParseDoes(t *testing.T) {
	var m Memo
	rng := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		count := rng.IntN(4)
		for id := range count {
			labels := map[string]string{}
			for key, values := range map[string][]string{label.HTTPHost: {"a.test", "b.test", "no host"}, label.HTTP + ".port": {"80", "x"}} {
				if i := rng.IntN(3); i < len(values) && rng.IntN(8) > 0 {
					labels[key] = values[i]
				}
			}
			if want, _ := Parse(labels); !reflect.DeepEqual(m.Parse(fmt.Sprint(id), labels), want) {
				t.Fatalf("the routes of %v differ", labels)
			}
		}
		m.Done()
		if len(m.last) != count {
			t.Fatalf("it remembers %d services of %d", len(m.last), count)
		}
	}
}
