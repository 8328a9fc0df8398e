// Package ui contains the files of the dashboard's page.
package ui

import (
	"embed"
	"io/fs"
)

//go:embed dist
var dist embed.FS

// Files returns the files of the page. The entry point is index.html.
func Files() fs.FS {
	files, err := fs.Sub(dist, "dist")
	if err != nil { // only for an invalid path
		panic(err)
	}
	return files
}
