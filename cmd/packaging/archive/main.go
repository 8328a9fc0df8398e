// Command archive writes a release archive that contains one program to standard output. It can also print the version for the name of the
// archive.
//
// The output is reproducible. Unlike that of tar, gzip and zip, it depends only on the version of Go. SOURCE_DATE_EPOCH sets the
// modification time of the program.
package main

import (
	"archive/tar"
	"archive/zip"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/meshd/meshd/cmd/version"
)

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(w io.Writer, args []string) error {
	if len(args) == 1 && args[0] == "version" {
		_, err := fmt.Fprintln(w, version.Read().Version)
		return err
	}
	epoch, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil || len(args) != 2 || args[0] != "zip" && args[0] != "tar.gz" {
		return errors.New("usage: SOURCE_DATE_EPOCH=SECONDS archive tar.gz|zip PROGRAM, or archive version")
	}
	program, err := os.ReadFile(args[1])
	if err != nil {
		return err
	}
	name, modified := filepath.Base(args[1]), time.Unix(epoch, 0).UTC()
	if args[0] == "zip" {
		z := zip.NewWriter(w)
		f, err := z.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: modified})
		if err == nil {
			_, err = f.Write(program)
		}
		return cmp.Or(err, z.Close())
	}
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	if err = t.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(program)), ModTime: modified}); err == nil {
		_, err = t.Write(program)
	}
	return cmp.Or(err, t.Close(), z.Close())
}
