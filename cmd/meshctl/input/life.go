package input

import (
	"fmt"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// ParseLife parses a positive duration, or a number of days such as "90d".
func ParseLife(text string) (time.Duration, error) {
	life, err := tick.ParseDuration(text)
	if err != nil || life <= 0 {
		return 0, fmt.Errorf("--expires takes a time such as 12h or 365d, not %q", text)
	}
	return life, nil
}
