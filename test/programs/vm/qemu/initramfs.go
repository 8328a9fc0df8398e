package qemu

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/cavaliergopher/cpio"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/programs/vm/guest"
)

// early returns the modules that the guest needs to mount the host's files and to respond.
func early() []string { return []string{"virtio_pci", "virtio_console", "virtiofs", "overlay"} }

// TimesLonger is the factor for time limits in the guest. The guest is ten times slower, but the limits have a reserve.
const TimesLonger = 6

// writeInitramfs writes the initramfs of the guest. It holds the init program, its setup, and the early modules with
// their dependencies. The guest reads everything else from the host's file system.
func (k kernel) writeInitramfs(ctx context.Context, file string) error {
	folder, err := os.Getwd()
	if err != nil {
		return err
	}
	setup := guest.Setup{Modules: k.modules, Project: k.project, Folder: folder}
	setup.Environment = append(os.Environ(), slowness.Variable+"="+strconv.Itoa(TimesLonger))
	if k.arch.name != runtime.GOARCH {
		setup.System = filepath.Join(k.project, "build/vm", k.arch.name)
	}
	var image archive
	for _, f := range guest.Folders() {
		image.add(f, cpio.TypeDir|0o755, nil)
	}
	modules, err := k.withDependencies(ctx, early())
	if err != nil {
		return err
	}
	for _, m := range modules {
		content, err := uncompressed(ctx, m)
		if err != nil {
			return err
		}
		name := path.Join(guest.EarlyFolder, path.Base(m))
		image.add(name, cpio.TypeReg|0o644, content)
		setup.Early = append(setup.Early, name)
	}
	program, err := k.initProgram(ctx, filepath.Dir(file))
	if err != nil {
		return err
	}
	image.add(guest.Init, cpio.TypeReg|0o755, program)
	told, err := json.Marshal(setup)
	if err != nil {
		return err
	}
	image.add(guest.SetupFile, cpio.TypeReg|0o644, told)
	content, err := image.bytes()
	if err != nil {
		return err
	}
	return os.WriteFile(file, content, 0o600)
}

// initCommand is the package whose program can be the init process of a guest.
const initCommand = "test/programs/vm"

// initProgram returns the init program for the kernel. It builds that in the directory scratch, unless this process runs it.
func (k kernel) initProgram(ctx context.Context, scratch string) ([]byte, error) {
	info, known := debug.ReadBuildInfo()
	if known && strings.HasSuffix(info.Path, initCommand) && k.arch.name == runtime.GOARCH {
		return os.ReadFile("/proc/self/exe")
	}
	file := filepath.Join(scratch, guest.Init)
	if err := Go(ctx, k.arch.name, "build", "-C", k.project, "-ldflags=-s -w", "-o", file, "./"+initCommand); err != nil {
		return nil, err
	}
	return os.ReadFile(file)
}

// archive builds a cpio archive in memory. After an error, add does nothing and bytes returns the error.
type archive struct {
	buffer bytes.Buffer
	writer *cpio.Writer
	err    error
}

func (a *archive) add(name string, mode cpio.FileMode, content []byte) {
	if a.writer == nil {
		a.writer = cpio.NewWriter(&a.buffer)
	}
	if a.err == nil {
		a.err = a.writer.WriteHeader(&cpio.Header{Name: name, Mode: mode, Size: int64(len(content)), Links: 1})
	}
	if a.err == nil {
		_, a.err = a.writer.Write(content)
	}
}

func (a *archive) bytes() ([]byte, error) {
	if a.err == nil {
		a.err = a.writer.Close()
	}
	return a.buffer.Bytes(), a.err
}
