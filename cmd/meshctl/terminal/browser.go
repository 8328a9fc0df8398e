package terminal

import (
	"cmp"
	"io"
	"os"
	"runtime"

	"github.com/pkg/browser"
)

// HasBrowser reports whether a browser could open a window. Browsers refuse to work as root.
func HasBrowser() bool {
	return os.Geteuid() != 0 && (runtime.GOOS != "linux" || cmp.Or(os.Getenv("WAYLAND_DISPLAY"), os.Getenv("DISPLAY")) != "")
}

// OpenBrowser opens a link that the caller has also printed.
func OpenBrowser(link string, messages io.Writer) {
	browser.Stdout, browser.Stderr = messages, messages
	go browser.OpenURL(link) //nolint:errcheck // the user has the link; some browsers run until they are closed
}
