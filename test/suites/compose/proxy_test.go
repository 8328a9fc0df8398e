package compose

import (
	"fmt"
	"testing"
)

// A proxy and an application are separate projects on one external network. They move one at a time.
func TestMoveBehindProxy(t *testing.T) {
	const file = `
services:
  %s: {image: "localhost/store:1", restart: always, networks: [shared], %s}
networks:
  shared: {name: %s, external: true}
`
	s := newSite(t, 1)
	s.load("store:1")
	server := s.nodes[0]
	for i, order := range [][]string{{"proxy", "app"}, {"app", "proxy"}} {
		t.Run(order[0]+" first", func(t *testing.T) {
			t.Parallel()
			network, port := fmt.Sprint("shared", i), 8080+i
			settings := map[string]string{"app": "environment: [GREETING=hello]", "proxy": fmt.Sprintf(`environment: [UPSTREAM=app], ports: ["%d:80"]`, port)}
			check := func(when string) {
				patiently().True(t, "the proxy responds "+when, func() bool { return s.get(server, port, "/") != noResponse })
				patiently().True(t, "the proxy reaches the application "+when, func() bool { return s.get(server, port, "/cgi-bin/upstream") == "hello 1" })
			}
			s.run(server.Name, "", server.Engine, "docker", "network", "create", network).must(t)
			var projects []side
			for _, name := range order {
				p := side{s, s.nodes, byCompose, fmt.Sprint(name, i)}
				p.save("compose.yaml", fmt.Sprintf(file, name, settings[name], network))
				p.up().must(t)
				projects = append(projects, p)
			}
			check("under Compose")
			for _, p := range projects {
				if *modeFlag != byCompose {
					p.mode = inPlace
				}
				p.up("--take-over").must(t)
				check("after the move of " + p.project)
			}
		})
	}
}
