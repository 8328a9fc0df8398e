package netns

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

var (
	// loaders respond with errors while they read their data, and fronts while the application behind them starts.
	loaders = []string{"redis-server", "valkey-server", "keydb-server"}
	fronts  = []string{"nginx", "httpd", "apache2", "caddy", "haproxy", "envoy", "lighttpd"}
	inits   = []string{"docker-init", "tini", "dumb-init", ""}
)

// ListensEarly returns the name of a program in a container that accepts connections before it can serve them, or "" if it knows of none.
func ListensEarly(pid int, hasData bool) string {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/root/proc/[0-9]*/comm", pid)) // the pattern is valid
	for i, file := range files {
		files[i] = strings.TrimSpace(head(file))
	}
	return listensEarly(files, hasData)
}

func listensEarly(programs []string, hasData bool) string {
	front, other := "", false
	for _, name := range programs {
		switch {
		case slices.Contains(loaders, name) && hasData:
			return name
		case slices.Contains(fronts, name):
			front = name
		case !slices.Contains(inits, name):
			other = true
		}
	}
	if !other {
		return ""
	}
	return front
}
