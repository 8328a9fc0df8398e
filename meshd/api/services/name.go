package services

import (
	"fmt"
	"math/rand/v2"
)

var (
	moods   = [...]string{"brave", "bright", "calm", "clever", "cosmic", "eager", "gentle", "happy", "keen", "kind", "lucid", "merry", "proud", "quiet", "swift", "witty"}
	persons = [...]string{"babbage", "bell", "cerf", "curie", "dijkstra", "euler", "floyd", "gauss", "hopper", "kahn", "knuth", "lamport", "lovelace", "noether", "perlman", "turing"}
)

// randomName returns a name for a service that was created without one. It may already be in use, but the number
// makes this unlikely.
func randomName() string {
	const numbers = 10000
	return fmt.Sprintf("%s_%s%d", moods[rand.N(len(moods))], persons[rand.N(len(persons))], rand.N(numbers))
}
