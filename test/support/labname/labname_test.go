package labname

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

func TestOnlyLabsOfEndedProcessesAreAbandoned(t *testing.T) {
	ended := exec.Command("true")
	if err := ended.Run(); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		fmt.Sprint("e2e-", ended.Process.Pid):      true,
		fmt.Sprint("e2e-", os.Getppid()):           false,
		fmt.Sprint("e2e-addr-", ended.Process.Pid): false,
		fmt.Sprint("other-", ended.Process.Pid):    false,
		"e2e":                                      false,
		"e2e-0":                                    false,
	} {
		if got := abandoned(name, Of("e2e")); got != want {
			t.Errorf("%s is abandoned: %t, want %t", name, got, want)
		}
	}
}
