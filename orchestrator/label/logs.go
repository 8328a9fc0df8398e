package label

import (
	"fmt"

	"github.com/docker/go-units"
)

// DefaultLogLimit is the default of LogLimit.
const DefaultLogLimit = "500m"

// LogBytes parses a value of LogLimit. It returns zero if that is no limit.
func LogBytes(value string) int64 {
	size, err := units.FromHumanSize(value)
	if err != nil || size < units.MB {
		return 0
	}
	return size
}

func checkLogLimit(key, value string) error {
	if !IsOff(value) && LogBytes(switches[key].stored(value)) == 0 {
		return fmt.Errorf("label %s: invalid value %q, must be off or a size of at least 1m, such as %s", key, value, DefaultLogLimit)
	}
	return nil
}
