package observe

// Collector returns the struct that declares the metrics of the core.
func Collector() any { return newCollector(nil, "") }
