package doctor

import (
	"errors"
	"fmt"
	"os"
)

// Pass returns the finding for a check that has passed. says is a format for args.
func Pass(check, says string, args ...any) Finding {
	return Finding{Check: check, Level: OK, Says: fmt.Sprintf(says, args...)}
}

// Fail returns the finding for a check that has found a problem. says is a format for args.
func Fail(check, advice, says string, args ...any) Finding {
	return Finding{Check: check, Level: Problem, Says: fmt.Sprintf(says, args...), Advice: advice}
}

// Skip returns the finding for a check that failed itself.
func Skip(check string, why error) Finding {
	f := Finding{Check: check, Level: Skipped, Says: why.Error()}
	switch {
	case !errors.Is(why, os.ErrPermission):
	case os.Geteuid() != 0:
		f.Advice = "run it as root on this machine"
	default:
		f.Advice = "it is denied even to root: by the settings of the unit (systemctl cat meshd), a security module or a container around meshd"
	}
	return f
}
