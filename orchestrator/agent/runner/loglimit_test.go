package runner

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
)

func TestLimitLog(t *testing.T) {
	parse := func(text string) container.LogConfig {
		driver, option, _ := strings.Cut(text, " ")
		if key, value, ok := strings.Cut(option, "="); ok {
			return container.LogConfig{Type: driver, Config: map[string]string{key: value}}
		}
		return container.LogConfig{Type: driver}
	}
	for _, c := range []struct{ own, engine, want string }{
		{"", "json-file", "{json-file map[max-file:5 max-size:20]}"},
		{"", "json-file max-file=2", "{json-file map[max-file:2 max-size:50]}"},
		{"", "json-file max-size=9g", "{ map[]}"},
		{"", "journald", "{ map[]}"},
		{"json-file tag=a", "local max-size=9g", "{json-file map[max-file:5 max-size:20 tag:a]}"},
		{"json-file", "json-file max-size=9g", "{json-file map[]}"},
		{" max-size=9g", "json-file", "{ map[max-size:9g]}"},
		{" max-file=0", "json-file", "{ map[max-file:0]}"},
		{"none", "json-file", "{none map[]}"},
	} {
		if got := fmt.Sprint(limitLog(parse(c.own), parse(c.engine), 100)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
