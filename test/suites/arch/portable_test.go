package arch

import (
	"go/build"
	"path/filepath"
	"strings"
	"testing"
)

// meshctl also runs on macOS and Windows. Compiling it for them takes minutes, and does not say which import is to blame.
func TestMeshctlIsPortable(t *testing.T) {
	files := goFiles(t)
	for _, system := range []string{"darwin", "windows"} {
		for _, chain := range linuxImports(t, files, system) {
			t.Errorf("%s: %s: declare responses in meshd/report, and keep code for Linux in files named *_linux.go", system, chain)
		}
	}
	if len(linuxImports(t, files, "linux")) == 0 {
		t.Error("the check does not find the imports of the lab on Linux")
	}
}

// linuxImports returns the chains of imports from meshctl to libraries that do not work on every system.
func linuxImports(t *testing.T, files []file, system string) (chains []string) {
	libraries := []string{"golang.org/x/sys/unix", "github.com/vishvananda", "github.com/cilium/ebpf", "github.com/google/nftables", "github.com/google/renameio"}
	target := build.Default
	target.GOOS = system
	seen := map[string]bool{}
	var visit func(folder, chain string)
	visit = func(folder, chain string) {
		seen[folder] = true
		for _, f := range files {
			if f.folder != folder || f.test {
				continue
			}
			if match, err := target.MatchFile(filepath.Join("../../..", folder), filepath.Base(f.path)); err != nil {
				t.Fatal(err)
			} else if !match {
				continue
			}
			for _, imported := range f.imports {
				if next, ours := strings.CutPrefix(imported, module+"/"); ours && !seen[next] {
					visit(next, chain+f.path+" -> ")
				} else if withinAny(imported, libraries) {
					chains = append(chains, chain+f.path+" -> "+imported)
				}
			}
		}
	}
	visit("cmd/meshctl", "")
	return chains
}
