package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/manual"
)

// Each command has a manual page, and its text is escaped so that roff does not read it as a macro.
func TestManual(t *testing.T) {
	root, _ := newRoot(clitest.NewCLI(t))
	dir := t.TempDir()
	if err := manual.Write(root, dir); err != nil {
		t.Fatal(err)
	}
	for page, want := range map[string]string{
		"meshctl":                 `.BR meshctl\-service (1)`,
		"meshctl-service":         `.BR meshctl\-service\-create (1)`,
		"meshctl-service-create":  `\fB\-p, \-\-publish\fR \fIport\fR`,
		"meshctl-service-restart": ".SH SEE ALSO\n.BR meshctl\\-service (1)",
		"meshctl-lab-up":          `\fB\-\-nodes\fR \fIint\fR`,
	} {
		text, err := os.ReadFile(filepath.Join(dir, page+".1"))
		if err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s has no %q (%v)", page, want, err)
		}
	}
}
