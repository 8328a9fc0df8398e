// Package ui embeds the files of the dashboard's page.
//
// The TypeScript sources are in src. "npm run build" writes the files to dist, which is committed. "npm run mock" shows the page without a
// cluster.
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
