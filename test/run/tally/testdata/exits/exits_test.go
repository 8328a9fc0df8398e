package exits

import (
	"log"
	"testing"
)

func TestExits(*testing.T) { log.Fatal("last words") }
