package qemu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// kernel is a kernel that kernel.sh has downloaded.
type kernel struct {
	project string // root directory of this Go module
	folder  string // content of the package
	image   string // boot image
	modules string // absolute path of the modules
	arch    architecture
}

// findKernel returns the kernel with the given name. kernel.sh downloads it if necessary.
func findKernel(ctx context.Context, name string) (kernel, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return kernel{}, err
	}
	fetch := exec.CommandContext(ctx, filepath.Join(root, "test/programs/vm/kernel.sh"), name)
	fetch.Stdout, fetch.Stderr = os.Stderr, os.Stderr
	if err := fetch.Run(); err != nil {
		return kernel{}, fmt.Errorf("%s: %w", fetch, err)
	}
	k := kernel{project: root, folder: filepath.Join(root, "build/vm", name)}
	k.arch = architectureOf(name)
	k.image = filepath.Join(k.folder, "vmlinuz")
	modules, err := filepath.Glob(filepath.Join(k.folder, "lib/modules/*"))
	if err != nil || len(modules) != 1 {
		return kernel{}, fmt.Errorf("%s holds the modules of %d kernels instead of one; delete it, and kernel.sh downloads it again", k.folder, len(modules))
	}
	k.modules = modules[0]
	return k, nil
}

// moduleRoot returns the root directory of this Go module, which contains the working directory.
func moduleRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("go list -m: %w", err)
	}
	root := strings.TrimSpace(string(out))
	if root == "" {
		return "", errors.New("the working directory is not in this project, whose build folder holds the kernels")
	}
	return root, nil
}

// withDependencies returns the files of the modules and of their dependencies in load order. Modules that are built into the kernel have no file.
func (k kernel) withDependencies(ctx context.Context, modules []string) ([]string, error) {
	var files []string
	seen := map[string]bool{}
	for _, module := range modules {
		show := exec.CommandContext(ctx, "modprobe", "-d", k.folder, "-S", filepath.Base(k.modules), "--show-depends", module)
		out, err := show.CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("%s: %w: %s", show, err, out)
		}
		for line := range strings.Lines(string(out)) {
			fields := strings.Fields(line)
			if len(fields) >= 2 && fields[0] == "insmod" && !seen[fields[1]] {
				seen[fields[1]] = true
				files = append(files, fields[1])
			}
		}
	}
	return files, nil
}

// uncompressed returns the content of a module. Newer kernels have compressed modules.
func uncompressed(ctx context.Context, file string) ([]byte, error) {
	if !strings.HasSuffix(file, ".xz") {
		return os.ReadFile(file)
	}
	return exec.CommandContext(ctx, "xz", "-dc", file).Output()
}
