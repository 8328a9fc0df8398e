package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
)

const image = "meshd/sample:latest"

type object = map[string]any

// stack describes a generated stack file.
type stack struct {
	name               string
	services, replicas int
	// firstPort gives each service a published port, a volume, a host name and a rule of policy. Docker Swarm ignores the last two.
	firstPort int
	// changed alters one service.
	changed bool
}

// write saves the file of a stack, which is the same for all systems, and returns its path.
func (t *trial) write(s stack) string {
	rng := rand.New(rand.NewPCG(t.options.seed, uint64(s.firstPort)))
	services, volumes, changed := object{}, object{}, rng.IntN(s.services)
	for i := range s.services {
		name, env := fmt.Sprint("s", i), object{"CHANGED": fmt.Sprint(s.changed && i == changed)}
		for range rng.IntN(8) {
			env[fmt.Sprintf("V%X", rng.Uint32())] = fmt.Sprint(rng.Uint64())
		}
		deploy := object{"replicas": s.replicas}
		service := object{"image": image, "environment": env, "deploy": deploy}
		if port := s.firstPort + i; s.firstPort > 0 {
			service["ports"], service["volumes"], volumes[name] = []string{fmt.Sprint(port, ":8080")}, []string{name + ":/data"}, nil
			deploy["labels"] = object{
				"mesh.http.host": fmt.Sprintf("h%d.test", port), "mesh.http.port": "8080", "mesh.http.tls": "off",
				"mesh.allow.from": "s0:8080,outside:8080",
			}
		}
		services[name] = service
	}
	path := filepath.Join(t.dir, s.name+".yaml")
	text, err := json.Marshal(object{"services": services, "volumes": volumes})
	if err == nil {
		err = os.WriteFile(path, text, 0o644)
	}
	if t.err == nil {
		t.err = err
	}
	return path
}

// deployLine writes a stack, and returns the command line that deploys it without looking its images up.
func (t *trial) deployLine(client string, s stack) string {
	return fmt.Sprintf("%s stack deploy --detach=true -c %s %s --resolve-image never", client, t.write(s), s.name)
}

// unique returns a name that no other trial of the system has.
func (t *trial) unique(name string) string { return fmt.Sprintf("%s-%d-%d", name, t.size, t.round) }
