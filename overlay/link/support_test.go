package link

import (
	"errors"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

func TestProcessStaysInItsNamespace(t *testing.T) {
	need.Network(t)
	var all sync.WaitGroup
	for range 16 { // more than there are idle threads
		all.Go(func() {
			err := InTemporaryNamespace(func() error {
				if unix.Gettid() == os.Getpid() {
					return errors.New("the first thread has left the namespace of the process")
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}
