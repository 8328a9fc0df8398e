package report

// Level is the severity of a finding.
type Level string

// Levels of findings. Unseen means that the check needs more privileges, or a part that is not running.
const (
	OK      Level = "ok"
	Problem Level = "problem"
	Unseen  Level = "unseen"
)

// Finding is the result of one check.
type Finding struct {
	// Check names the check in a word or two.
	Check string
	Level Level
	Says  string
	// Advice is a suggested solution. It is empty if there is no problem.
	Advice string `json:",omitempty"`
}
