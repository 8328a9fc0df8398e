package report

// Level is the severity of a finding.
type Level string

// Levels of findings. Skipped means that the check needs more privileges, or a part that is not running.
const (
	OK      Level = "ok"
	Problem Level = "problem"
	Skipped Level = "unseen"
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

// Diagnosis is the part of doctor.Reports that meshctl prints as text. The response has more fields.
type Diagnosis struct {
	Reports []NodeDiagnosis
	// Cluster contains the findings that are about the whole cluster.
	Cluster []Finding
}

// NodeDiagnosis is a part of doctor.Report, which describes the fields.
type NodeDiagnosis struct {
	Node, Hostname, Error string
	Listed                bool
	Findings              []Finding
}
