package proc

import (
	"testing"
	"testing/fstest"
)

func TestMemoryLimit(t *testing.T) {
	const v1, v2, none = "4:memory:/a/b\n1:cpu:/\n0::/a/b\n", "0::/a/b\n", "9223372036854771712"
	for name, c := range map[string]struct {
		cgroups string
		files   map[string]string
		want    int64
	}{
		"none":          {v2, map[string]string{"a/b/memory.max": "max"}, 0},
		"of the unit":   {v2, map[string]string{"a/b/memory.max": "4096", "a/memory.max": "8192"}, 4096},
		"of the slice":  {v2, map[string]string{"a/b/memory.max": "8192", "a/memory.max": "4096"}, 4096},
		"in namespace":  {"0::/\n", map[string]string{"memory.max": "4096"}, 4096},
		"v1":            {v1, map[string]string{"memory/a/b/memory.limit_in_bytes": "4096", "memory/memory.limit_in_bytes": none}, 4096},
		"none with v1":  {v1, map[string]string{"memory/a/b/memory.limit_in_bytes": none}, 0},
		"no controller": {v2, nil, 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroups)}}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := memoryLimit(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
